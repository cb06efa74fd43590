// Package machine reads the clock that all processes of this machine share, and recognizes file systems that other
// machines may share too.
package machine
