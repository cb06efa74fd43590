package machine

import "slices"

// MayBeOfOneMachine reports whether a result of [NetworkFileSystem] is one through which containers and virtual machines
// reach the disk of their own host.
func MayBeOfOneMachine(fileSystem string) bool {
	return slices.Contains([]string{"9p", "FUSE, virtiofs", "VirtualBox", "VMware"}, fileSystem)
}
