-- Where several hold a name at once, whoever waits for k of n has "*k" at the end of its place.
local function weight(m) return tonumber(string.match(m, '%*(%d+)$')) end
local everything = 1000000000 -- the weight of a writer

-- blocked returns nil if k fit into what is free and nobody is ahead in line, or until when (ms, 0 for unknown) another
-- one's turn is. Those ahead that fit and were not called yet are called; one whose process has gone holds up nobody.
local function blocked(free)
  local need, till = k, 0
  for _, m in ipairs(redis.call('ZRANGE', line, 0, -1)) do
    if m == me then break end
    local t, w = alive(m), weight(m)
    if t <= ms then
      drop(m)
    elseif t <= ms + grace(m) then
      need, till = need + w, till == 0 and t or math.min(till, t)
    elseif need - k + w > free then
      if listens(m) then need = need + w else drop(m) end
    elseif call(m) then
      need, till = need + w, till == 0 and ms + grace(m) or math.min(till, ms + grace(m))
    end
  end
  if need > free then return k > free and 0 or till end
end

-- front calls those in front of the line that fit together, and tells the next to look when they have not come. It
-- returns whether anybody is called.
local function front(free)
  local need, all = 0, redis.call('ZRANGE', line, 0, -1)
  for i, m in ipairs(all) do
    local t = alive(m)
    if t <= ms then
      drop(m)
    elseif need + weight(m) > free then
      for j = i, need > 0 and math.min(i + behind - 1, #all) or 0 do wake(all[j], (j - i + 1) * grace(m)) end
      break
    elseif t <= ms + grace(m) or call(m) then
      need = need + weight(m)
    end
  end
  return need > 0
end
