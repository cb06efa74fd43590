-- Every script ends with this file. main is its body.
local result = main() or false
if not script.primary then import('primary').require(KEYS[1], script.mustWrite, script.keyType) end
if script.replicated then import('replicas').touch(1, 1) end
return {script.id, result}
