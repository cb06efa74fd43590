-- Lets the tokens of the current format begin above a floor. It never lowers one.
-- KEYS 1 a token key or the clock key; ARGV 1 "1" for a dry run, 2 the floor, 3 ms to keep it, 4 "1" for the clock key
-- Replies "copied", "present" or "conflict".
local key, floor = KEYS[1], ARGV[2]
local text = redis.pcall('GET', key)
local last, first = string.match(type(text) == 'string' and text or '', '^(%d+)[ +]?(%d*)$')
if text and not last then return 'conflict' end
local foreign = ARGV[4] == '1' and text and (#text < 16 or redis.call('PTTL', key) == -1) -- see tokens.lua
if foreign then return 'conflict' end
if last and (#last > #floor or #last == #floor and last >= floor) then return 'present' end
if ARGV[1] ~= '1' then
  -- The first token of the present hold stays, since its release is checked against it.
  local rest = ARGV[4] == '1' and '' or '+' .. (first == '' and last or first or '0')
  redis.call('SET', key, floor .. rest, 'PX', ARGV[3])
end
return 'copied'
