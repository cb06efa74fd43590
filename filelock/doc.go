// Package filelock keeps locks in a directory, for the processes of one machine. It needs no server and only the
// standard library, and supports every kind of lock, with fencing tokens. It is the default backend of pawl run.
//
//	dir, err := filelock.Default() // what pawl run uses; or a directory of your own
//	backend, err := filelock.Open(dir, nil)
//	locks := pawl.New(backend)
//
// # Guarantees
//
//   - A lock passes on at once when its process dies, however it dies. A process that is only stopped keeps its locks
//     for the rest of their TTL.
//   - A process that is killed at any instant leaves no unobtainable lock and no unreadable record.
//   - A full disk ends no held lock, on a file system that writes in place (not btrfs or ZFS).
//   - Tokens always increase, also across a power loss and a clock that was set back.
//   - Once results and minimum holds of five seconds or more survive a power loss.
//
// # Limits
//
//   - One kernel only. Containers may share a directory, also if each has its own boot ID. Machines and virtual
//     machines may not: [Open] refuses network file systems and a host's shared directories.
//   - A process that is stopped (SIGSTOP, a frozen container) in the middle of an update blocks all others until it
//     continues or is killed. Their calls end with their context.
//   - Whoever can write to the directory can acquire, release and block every lock in it: see [Open].
//   - Give the locks a directory of their own. Files of other programs are left alone, except that an empty one named
//     door or lock-NAME, or one that begins with zero bytes, is taken over when pawl needs that name.
//   - Each update rewrites the name's whole record, so its cost grows with the number of waiters for that name.
//   - On macOS and FreeBSD, processes poll every 20 to 50 ms for notifications and deaths, and expiry follows the wall
//     clock: setting it forward ends the holds of stopped processes early.
//   - On Windows, Open returns [errors.ErrUnsupported].
//
// # Files
//
//	door       the lock file: every update holds a flock(2) on it. It contains the token floor and the boot ID
//	lock-NAME  the record of one name: holders and waiters. It is deleted when they are gone or have expired
//	pipe-ID    a FIFO for each driver, which only its process reads
//
// A step (step.go) locks the lock file, reads one record, changes it in memory (package internal/drivers/state), writes it and
// unlocks. The kernel queues the contenders, and unlocks for a process that dies. The FIFOs only speed things up:
//
//   - They carry notifications. A step that makes room for a waiter writes that waiter's ID to its FIFO.
//   - They show liveness. The kernel refuses to open a FIFO without a reader for writing, and wakes its writers when
//     the last reader exits. Each waiter watches the process ahead of it, and the first one watches the holders.
//   - A missing FIFO proves nothing, since a cleaner of temporary files may have deleted it. The TTL decides then.
package filelock

// Options configure a [Driver]. The zero value and nil are the defaults.
type Options struct {
	// Prefix is put before every name, so that several applications can share a directory.
	Prefix string

	// ReadOnly makes a driver for Inspect, List and Examine that creates and changes nothing. A missing directory has
	// no locks. Every other call returns ErrDenied.
	ReadOnly bool
}
