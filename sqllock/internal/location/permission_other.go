//go:build !unix

package location

// access finds no missing permission: this system has no access(2).
func access(string, uint32) error { return nil }

func isForbidden(error) bool { return false }
