-- living adds those who wait in the line to n, and the first of them to places, with the times of their arrival.
local function living(places, n)
  local all = redis.call('ZRANGE', line, 0, -1, 'WITHSCORES')
  for i = 1, #all, 2 do
    if alive(all[i]) > ms and listens(all[i]) then
      n = n + 1
      if n <= 100 then places[n] = {all[i], tonumber(all[i + 1])} end
    end
  end
  return n, places
end
