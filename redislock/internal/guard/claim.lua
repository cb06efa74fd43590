-- Raises the mark of a resource, or answers with the error "PAWLSTALE <what was seen>".
-- The last of KEYS is the mark. The last four of ARGV are the token, the hold, "shared", "check" or "", and for how
-- many milliseconds to keep the mark ("0": for ever). They are gone when the rest of the script runs.
do
  local n = #ARGV
  local mark, token, hold, how, keep = KEYS[#KEYS], ARGV[n - 3], ARGV[n - 2], ARGV[n - 1], ARGV[n]
  KEYS[#KEYS] = nil
  for i = n, n - 3, -1 do ARGV[i] = nil end
  -- Decimals without leading zeros: Lua's numbers are exact to 2^53 only.
  local function less(a, b) return #a < #b or #a == #b and a < b end
  local m = redis.call('HMGET', mark, 'token', 'hold', 'shared')
  local top, by, readers = m[1] or '0', m[2], m[3] or '0'
  local newer = less(top, token) or top == token and by == hold
  if how ~= '' then
    if not newer then return redis.error_reply('PAWLSTALE ' .. top) end
    if how == 'shared' and less(readers, token) then redis.call('HSET', mark, 'shared', token) end
  else
    if not newer or less(token, readers) then
      return redis.error_reply('PAWLSTALE ' .. (less(top, readers) and readers or top))
    end
    redis.call('HSET', mark, 'token', token, 'hold', hold)
  end
  if keep ~= '0' then
    redis.call('PEXPIRE', mark, keep)
  elseif how ~= 'check' then
    redis.pcall('PERSIST', mark) -- an earlier claim may have set a TTL; a user without this privilege can still claim
  end
  -- On Kvrocks and Garnet, an earlier mark may have expired just now, and this claim with it.
  if how ~= 'check' and (m[1] or m[3]) then
    local left = redis.call('HMGET', mark, 'token', 'shared')
    if not left[1] and not left[2] then
      local fields = how == 'shared' and {'shared', token} or {'token', token, 'hold', hold}
      redis.call('HSET', mark, unpack(fields))
      if keep ~= '0' then redis.call('PEXPIRE', mark, keep) end
    end
  end
  if how ~= '' then import('primary').require(mark) end -- an exclusive claim has written
end
