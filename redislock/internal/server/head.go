package server

import "io/fs"

// LoadWithHead is [LoadWithFastPath] for the fast path lua/fast/head.lua, which has arguments of its own and removes
// them before the rest of the script runs. So the script is never sent without it.
func LoadWithHead(files fs.FS, name, head string) *Script {
	return &Script{source: assemble(files, name, "do\n"+read(files, "fast/"+head)+"end\n")}
}
