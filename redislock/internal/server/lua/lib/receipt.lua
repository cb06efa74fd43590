-- A release that is sent twice finds no hold the second time. Its receipt tells that apart from a hold that was lost.
local receipt = {}

-- settle takes the result of each release of this run: 1 if the hold was there. It corrects them by an earlier run of
-- the same request, and records them for a later one.
function receipt.settle(results)
  local digits, changed, earlier = {}, false, nil
  for i, result in ipairs(results) do
    if result == 1 then
      changed = true
    else
      earlier = earlier or tostring(redis.pcall('GET', script.receipt))
      local id, before = string.match(earlier, '^(%S+) ?(%d*)$')
      if id == script.id and (before == '' or string.sub(before, i, i) == '1') then results[i] = 1 end
    end
    digits[i] = results[i] == 1 and '1' or '0'
  end
  if changed then redis.pcall('SET', script.receipt, script.id .. ' ' .. table.concat(digits), 'PX', '10000') end
  return results
end

return receipt
