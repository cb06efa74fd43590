//go:build linux || darwin || freebsd

package filelock

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
)

// recordFile is the file of a name's record: 32 bytes that say where its text is, and the text. A new text is written
// where the old one is not, and counts from the moment that the 32 bytes, one small write, point to it. So a writer
// that is killed anywhere, and a full disk, leave the old text; and a renewal needs no new space.
type recordFile struct {
	folder
	name     string
	*os.File // nil: there is none
	at, size int64
}

const headSize = 32

var errUnreadable = errors.New("it is no record: delete it while nobody uses the name")

// saved is a record as JSON.
type saved struct {
	Name  []byte       `json:"name"`
	Kind  driver.Kind  `json:"kind"`
	Limit int          `json:"limit,omitempty"`
	Last  int64        `json:"last"`
	Holds []state.Hold `json:"holds,omitempty"`
	// five words for each waiter: half as long as JSON, and read ten times as fast
	Line string `json:"line,omitempty"`
}

// openRecord reads a record, a new one of that name if there is none.
func (f folder) openRecord(file, name string) (*recordFile, *state.Record, error) {
	t, r := &recordFile{folder: f, name: file, at: headSize}, &state.Record{Name: name}
	var err error
	if t.File, err = f.open(file, syscall.O_RDWR); errors.Is(err, fs.ErrNotExist) {
		return t, r, nil
	}
	if err == nil {
		err = t.read(r)
	}
	if err != nil {
		t.close()
		return nil, nil, err
	}
	return t, r, nil
}

// close may be called without a file.
func (t *recordFile) close() { t.File.Close() }

func (t *recordFile) read(r *state.Record) error {
	var head [headSize]byte
	if _, err := t.ReadAt(head[:], 0); err == io.EOF || err == nil && head == [headSize]byte{} {
		return nil // its maker died before it had written the head
	} else if err != nil {
		return err
	}
	bad := &fs.PathError{Op: "read", Path: t.Name(), Err: errUnreadable}
	at, size, _ := strings.Cut(strings.TrimSpace(string(head[:])), " ")
	t.at, t.size = number(at), number(size)
	const most = 1 << 26 // bytes: whoever shares the folder may have written any number
	if t.at < headSize || t.at > most || t.size < 0 || t.size > most {
		return bad
	}
	b := make([]byte, t.size)
	if _, err := t.ReadAt(b, t.at); err != nil {
		return bad
	}
	var s saved
	err := json.Unmarshal(b, &s)
	line, ok := parseLine(s.Line)
	if err != nil || !ok {
		return bad
	}
	r.Name, r.Kind, r.Limit, r.Last, r.Holds, r.Queue = string(s.Name), s.Kind, s.Limit, s.Last, s.Holds, line
	return nil
}

// write writes a record that is not free.
func (t *recordFile) write(r *state.Record) error {
	b, err := json.Marshal(saved{[]byte(r.Name), r.Kind, r.Limit, r.Last, r.Holds, formatLine(r.Queue)})
	if err != nil {
		return err
	}
	isNew := t.File == nil
	if isNew {
		if t.File, err = t.open(t.name, syscall.O_RDWR|syscall.O_CREAT|syscall.O_EXCL); err != nil {
			return err
		}
	}
	at := int64(headSize)
	if n := int64(len(b)); n > t.at-headSize { // it does not fit in before the old one
		at = t.at + t.size
		const block = 4096 // the first one is there with the first byte
		if end := at + 2*n; end > block {
			err = reserve(t.File, end)
		}
	}
	if err == nil {
		_, err = t.WriteAt(b, at)
	}
	if err == nil {
		_, err = t.WriteAt(fmt.Appendf(nil, "%015d %015d\n", at, len(b)), 0)
	}
	if err != nil && isNew {
		os.Remove(t.Name())
	}
	return err
}

// flush brings a file onto the disk, and the folder's entry of it.
func (f folder) flush(name string) error {
	file, err := f.open(name, syscall.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // deleted since, by one who knew the record
	} else if err != nil {
		return err
	}
	defer file.Close()
	dir, err := os.Open(f.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return errors.Join(file.Sync(), dir.Sync())
}

func formatLine(line []state.Waiter) string {
	var b []byte
	for _, w := range line {
		b = append(append(append(b, w.ID...), ' '), w.Process...)
		b = strconv.AppendInt(append(b, ' '), int64(w.Kind), 10)
		b = strconv.AppendInt(append(b, ' '), int64(w.Permits), 10)
		b = append(strconv.AppendInt(append(b, ' '), w.At, 10), ' ')
	}
	return string(b)
}

func parseLine(text string) (line []state.Waiter, ok bool) {
	words := strings.Fields(text)
	for ; len(words) >= 5; words = words[5:] {
		kind, permits, at := number(words[2]), number(words[3]), number(words[4])
		if min(kind, permits, at) < 0 {
			return nil, false
		}
		line = append(line, state.Waiter{ID: words[0], Process: words[1], Kind: driver.Kind(kind),
			Permits: int(permits), Grace: grace.Microseconds(), At: at})
	}
	return line, len(words) == 0
}

// number reads a number that was written here, and is negative if it was not.
func number(word string) int64 {
	n, err := strconv.ParseInt(word, 10, 64)
	if err != nil {
		return -1
	}
	return n
}

const recordPrefix = "lock-"

// fileOf returns the file of a name: people can read it if the name is short and has nothing that file systems mix up.
func fileOf(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyz0123456789.-_"
	if len(name) <= 100 && strings.Trim(name, plain) == "" {
		return recordPrefix + name
	}
	sum := sha256.Sum256([]byte(name))
	return recordPrefix + "=" + hex.EncodeToString(sum[:])
}
