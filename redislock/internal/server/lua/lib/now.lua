-- The server's clock, read once in a run.
local time = redis.call('TIME')
return {s = tonumber(time[1]), ms = time[1] * 1000 + math.floor(time[2] / 1000), us = time[1] * 1000000 + time[2]}
