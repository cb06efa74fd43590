//go:build !linux

package testkit

import "os/exec"

// DieWithParent can do nothing here: only Linux ends a program with the one that started it.
func DieWithParent(*exec.Cmd) {}
