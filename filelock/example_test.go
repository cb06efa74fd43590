//go:build linux || darwin || freebsd

package filelock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/filelock"
)

// Processes of one machine exclude each other through a directory. [filelock.Default] returns one for the user.
func Example() {
	dir, err := os.MkdirTemp("", "locks")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	connect := func() *pawl.Client { // Each process does this once.
		backend, err := filelock.Open(dir, nil)
		if err != nil {
			log.Fatal(err)
		}
		return pawl.New(backend)
	}
	first, second := connect(), connect()
	defer first.Close()
	defer second.Close()

	lease, err := first.Mutex("backup").Lock(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Unlock()
	_, err = second.Mutex("backup").TryLock(context.Background())
	fmt.Println("held:", errors.Is(err, pawl.ErrHeld))
	// Output: held: true
}
