package workload

import (
	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// Kind is the text form of a driver.Kind.
type Kind string

// The kinds of lock.
const (
	Exclusive Kind = "exclusive"
	Fair      Kind = "fair"
	Read      Kind = "read"
	Write     Kind = "write"
	Permits   Kind = "permits"
	Leader    Kind = "leader"
	Once      Kind = "once"
)

func (k Kind) family() driver.Kind { return driver.KindOf(string(k)).Family() }
func (k Kind) shared() bool        { return k == Read || k == Permits }
func (k Kind) ordered() bool       { return k == Fair || k == Leader }
func (k Kind) reentrant() bool     { return k.family() == driver.Exclusive || k.family() == driver.Read }

// The names that programs use. Any kind may use mutexName in a program that mixes kinds.
const (
	mutexName     = "M1"
	semaphoreName = "SEM"
	stripedName   = "ST"
	scheduleName  = "JOB"
	privateName   = "OWN" // only one step uses it
)

var (
	usualName = map[Kind]string{Exclusive: mutexName, Fair: mutexName, Read: "RW", Write: "RW", Permits: semaphoreName,
		Leader: "EL", Once: "ON"}
	segments = []Lock{{Kind: Exclusive, Name: stripedName + "#000"}, {Kind: Exclusive, Name: stripedName + "#001"}}
	jobMutex = Lock{Kind: Exclusive, Name: scheduleName}
)

// Lock is what a step acquires.
type Lock struct {
	Kind          Kind
	Name          string
	Weight, Limit int `json:",omitzero"` // of a semaphore
}

func (l Lock) String() string { return string(l.Kind) + " " + l.Name }

// locker returns the pawl.Locker of l, which is neither an election nor a Once.
func (l Lock) locker(c *pawl.Client) pawl.Locker {
	switch l.Kind {
	case Fair:
		return c.FairMutex(l.Name)
	case Read:
		return c.RWMutex(l.Name).RLocker()
	case Write:
		return c.RWMutex(l.Name)
	case Permits:
		return c.Semaphore(l.Name, l.Limit).Weight(l.Weight)
	}
	return c.Mutex(l.Name)
}

// merge returns the locks that pawl.All acquires: each name once, in the stronger mode.
func merge(locks []Lock) []Lock {
	var merged []Lock
	position := map[string]int{}
	for _, l := range locks {
		i, seen := position[l.Name]
		switch {
		case !seen:
			position[l.Name] = len(merged)
			merged = append(merged, l)
		case l.Kind == Permits:
			merged[i].Weight += l.Weight
		case l.Kind == Write || l.Kind == Fair:
			merged[i].Kind = l.Kind
		}
	}
	return merged
}
