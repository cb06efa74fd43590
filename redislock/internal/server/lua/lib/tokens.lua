-- Fencing tokens. They are decimal text of at most 19 digits, since Lua's numbers are exact up to 2^53 only.
--
-- On a single server, script.clock holds the highest token that was stamped on any name. A stamped hold has its token
-- in its own field, and nothing is kept for its name. Otherwise the key k.token holds the last token reserved and,
-- unless that is the same, the first one of the present hold: "<last> <first>", or "<last>+<first>" after a raise.
-- Only the vote of a quorum's member creates "<last>+<last>", and a raise keeps that form: see vote_mutex.lua.
local tokens = {}

-- unknown stands for the first token if k.token was lost during the hold, as by eviction, and has been created again.
local unknown = '0'

local function above(a, b) return #a > #b or #a == #b and a > b end

local function plus(a, n)
  local low = tonumber(string.sub(a, -15)) + n
  local high = (#a > 15 and tonumber(string.sub(a, 1, -16)) or 0) + math.floor(low / 1e15)
  if high == 0 then return decimal(low) end
  return string.format('%.0f%015.0f', high, low % 1e15)
end

-- store keeps text until the server's clock has passed the token last by a day.
local function store(key, last, text)
  local ahead = math.max(0, tonumber(last) - import('now').us)
  redis.call('SET', key, text, 'PX', decimal(86400001 + math.ceil(ahead / 1000)))
  script.primary = true
end

local function record(k, last, sign, first) store(k.token, last, last == first and last or last .. sign .. first) end

-- recorded returns the last token, the sign after it, the first token of the present hold, and the key's text.
local function recorded(k)
  local text = redis.call('GET', k.token)
  local last, sign, first = string.match(text or '', '^(%d+)([ +]?)(%d*)$')
  return last, sign, first == '' and last or first, text
end

-- highest returns the last token recorded for the name, or nil. It fails if that cannot be read.
local function highest(k)
  local last, _, _, text = recorded(k)
  if text and not last then error('pawl: the token key of this name has an unknown format') end
  return last
end

-- lastStamped returns the reply to a read of the clock key, or false.
local function lastStamped() return script.clock and redis.pcall('GET', script.clock) end

-- upcoming returns a token that is not below the server's clock in microseconds, and above the last one stamped.
local function upcoming(last)
  local now = decimal(import('now').us)
  if type(last) == 'string' and #last < 18 and string.find(last, '^%d+$') and not above(now, last) then
    return plus(last, 1)
  end
  return now
end

-- foreignClock reports whether the clock key with this text is the application's. pawl's has a TTL, and 16 or 17 digits.
local function foreignClock(text)
  local left = redis.call('PTTL', script.clock)
  if left < 0 then return left == -1 end
  return type(text) ~= 'string' or #text < 16 or #text > 17 or not string.find(text, '^%d+$')
end

-- first returns the first token of the present hold unless that is stamped or unknown, and the last one reserved.
function tokens.first(k)
  local last, _, first = recorded(k)
  return first ~= unknown and first or nil, last
end

-- stamp takes one token above all earlier ones of the name. It returns nil if reserve must be used instead.
function tokens.stamp(k)
  if not script.clock or k.counter then return nil end
  local stamped = lastStamped()
  if foreignClock(stamped) then return nil end
  local first, last = upcoming(stamped), highest(k)
  if #first > 17 or last and not above(first, last) then return nil end
  store(script.clock, first, first)
  if last then redis.call('DEL', k.token) end
  return first
end

-- stamped returns the token in the field of a hold, or nil if it is recorded for the name.
function tokens.stamped(value) return type(value) == 'string' and #value > 9 and value or nil end

-- reserve takes span tokens above all earlier ones of the name, and returns the first.
function tokens.reserve(k, span)
  local first, last
  if k.counter then
    first = decimal(redis.call('INCR', k.counter))
    last = first
  else
    first, last = upcoming(lastStamped()), highest(k)
    if last and not above(first, last) then first = plus(last, 1) end
    last = plus(first, span - 1)
    if above(last, '9223372036854775807') then error('pawl: the tokens of this name are used up') end
  end
  record(k, last, ' ', first)
  return first
end

-- repeated returns the token for a request that has its hold already, unless that is stamped. If the token is unknown,
-- it takes a new one. The holder may have received either, so its release must not be compared with the new one.
function tokens.repeated(k)
  local first = tokens.first(k)
  if first then return first end
  first = tokens.reserve(k, 1)
  record(k, first, '+', unknown)
  return first
end

-- trim lets the next tokens begin after the last one that the hold used, unless they were raised since.
function tokens.trim(k, used)
  redis.call('HDEL', k.lock, '') -- a full server lets a script go on writing once it has begun
  local last, sign, first = recorded(k)
  if first and sign == ' ' and not above(first, used) and above(last, used) then record(k, used, ' ', first) end
end

-- protect keeps trim from returning the token to, if another hold than the one with the token own has reserved it.
function tokens.protect(k, to, own)
  local last, sign, first = recorded(k)
  if sign == ' ' and first ~= own and above(to, first) and not above(to, last) then record(k, last, '+', first) end
end

-- raise lets later tokens begin above to. stamp is the present hold's token if that is stamped. It returns 1, or -1 if
-- to is beyond driver.RaiseLimit.
function tokens.raise(k, to, stamp)
  if above(to, decimal((import('now').s + 315360000) * 1000000)) then return -1 end
  local last, sign, first = recorded(k)
  if not last or above(to, last) then
    local voted = stamp and sign == '+' and first == last
    if voted then store(k.token, to, to .. '+' .. to) else record(k, to, '+', stamp or first or unknown) end
  end
  if k.counter and above(to, redis.call('GET', k.counter) or '0') then redis.call('SET', k.counter, to) end
  return 1
end

return tokens
