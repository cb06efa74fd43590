-- Every script begins with this file, and runs only if the client's assumptions hold. They are the two arguments before
-- those of the prelude, and either may be "".
do
  -- The first key, as the client's hooks rewrite it without a caller's context: see request_hooks.go.
  local key = table.remove(ARGV, #ARGV - 3)
  if key ~= '' and key ~= KEYS[1] then return redis.error_reply('PAWLKEY the key was rewritten') end

  -- Lines of INFO from the last probe: see probe_status.go.
  local lines = table.remove(ARGV, #ARGV - 2)
  if lines ~= '' then
    local info = redis.pcall('INFO', string.find(lines, '^master_replid:%S+ $') and 'replication' or 'default')
    if type(info) ~= 'string' then info = '' end
    for line in string.gmatch(lines, '%S+') do
      if not string.find(info, line .. '\r', 1, true) then return redis.error_reply('PAWLCHANGED ' .. line) end
    end
  end
end
