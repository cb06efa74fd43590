-- A release that is sent twice finds no hold the second time. Its receipt tells that apart from a hold that was lost.
--
-- A receipt is "<request ID> <a digit for each release>;", where no digits mean that all found their hold. On a single
-- server its key belongs to the request. Otherwise the key belongs to the name, and holds the latest receipts.
local receipt = {}

local function read()
  local text = redis.pcall('GET', script.receipt)
  return type(text) == 'string' and text or ''
end

-- settle takes the result of each release of this run: 1 if the hold was there. It corrects them by an earlier run of
-- the same request, and records them for a later one.
function receipt.settle(results)
  script.mustWrite = true
  local digits, changed, stored = {}, false, nil
  for i, result in ipairs(results) do
    if result == 1 then
      changed = true
    else
      stored = stored or read()
      local earlier = string.match(stored, script.id .. ' (%d*);')
      if earlier == '' or earlier and string.sub(earlier, i, i) == '1' then results[i] = 1 end
    end
    digits[i] = results[i] == 1 and '1' or '0'
  end
  if changed then
    script.primary = true
    local others = script.single and '' or string.sub(stored or read(), 1, 4000)
    redis.pcall('SET', script.receipt, script.id .. ' ' .. table.concat(digits) .. ';' .. others, 'PX', '10000')
  end
  return results
end

return receipt
