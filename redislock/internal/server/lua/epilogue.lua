-- Every script ends with this file. main is its body.
local result = main() or false
if script.replicated then import('replicas').touch() end
return {script.id, result}
