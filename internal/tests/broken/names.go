package broken

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// misnamed stores a name under another one.
func misnamed(fault string, as func(name string) string) Mutant {
	return Mutant{
		Rule: "names/never meet", Fault: fault,
		hooks: func() hooks { return hooks{rename: func(h driver.Hold) string { return as(h.Name) }} },
	}
}

var nameMutants = []Mutant{
	misnamed("does not tell upper from lower case", strings.ToLower),
	misnamed("cuts long names", func(name string) string { return name[:min(len(name), 4095)] }),
	misnamed("cuts names for its column", func(name string) string { return name[:min(len(name), 255)] }),
	misnamed("trims blanks", strings.TrimSpace),
	misnamed("ends names at NUL", func(name string) string {
		before, _, _ := strings.Cut(name, "\x00")
		return before
	}),
	misnamed("replaces what is not UTF-8", func(name string) string { return strings.ToValidUTF8(name, "\uFFFD") }),
	misnamed("cleans paths", func(name string) string { return strings.TrimSuffix(name, "/") }),
	misnamed("adds hash tags without a thought", func(name string) string {
		if strings.Contains(name, "{") {
			return name
		}
		return "{" + name + "}"
	}),
	misnamed("unescapes percent signs", func(name string) string { return strings.ReplaceAll(name, "%2F", "/") }),
	{
		Rule: "names/each has its own response", Fault: "gives all requests of a batch the response to the first",
		hooks: func() hooks {
			var mu sync.Mutex
			var first func() (driver.Grant, error) // of the batch that is gathering
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				mu.Lock()
				if first == nil {
					first = sync.OnceValues(func() (driver.Grant, error) { return p.Place.Try(ctx, span) })
				}
				respond := first
				mu.Unlock()

				time.Sleep(time.Millisecond)
				mu.Lock()
				first = nil
				mu.Unlock()
				return respond()
			}}
		},
	},
	{
		Rule: "names/one family at a time", Fault: "keeps each family under a key of its own",
		hooks: func() hooks {
			return hooks{rename: func(h driver.Hold) string { return h.Name + "\x00" + h.Kind.Family().String() }}
		},
	},
	{
		Rule: "names/one family at a time", Fault: "takes another family for a holder",
		hooks: func() hooks {
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				g, err := p.Place.Try(ctx, span)
				if _, ok := err.(*driver.MismatchError); ok {
					err = &driver.HeldError{}
				}
				return g, err
			}}
		},
	},
	{
		Rule: "names/one family wins a race", Fault: "looks for other families before it writes its own key",
		hooks: func() hooks {
			key := func(h driver.Hold) string { return h.Name + "\x00" + h.Kind.Family().String() }
			return hooks{rename: key, try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				for k := driver.Exclusive; k <= driver.Once; k++ {
					_, held := p.d.find(key(driver.Hold{Name: p.asked.Name, Kind: k}), "")
					if held && k.Family() != p.r.Kind.Family() {
						return driver.Grant{}, &driver.MismatchError{Have: k, Want: p.r.Kind}
					}
				}
				time.Sleep(time.Millisecond)
				return p.Place.Try(ctx, span)
			}}
		},
	},
	{
		Rule: "names/a free name may be anything", Fault: "never forgets what a name was used as",
		hooks: func() hooks {
			var mu sync.Mutex
			families := map[string]driver.Kind{}
			return hooks{try: func(p *place, ctx context.Context, span int) (driver.Grant, error) {
				mu.Lock()
				family, known := families[p.r.Name]
				if !known {
					families[p.r.Name] = p.r.Kind.Family()
				}
				mu.Unlock()
				if known && family != p.r.Kind.Family() {
					return driver.Grant{}, &driver.MismatchError{Have: family, Want: p.r.Kind}
				}
				return p.Place.Try(ctx, span)
			}}
		},
	},
	{
		Rule: "names/unknown kinds are unsupported", Fault: "takes an unknown kind for a mutex",
		hooks: func() hooks {
			return hooks{enter: func(r *driver.Request) {
				if r.Kind < driver.Exclusive || r.Kind > driver.Once {
					r.Kind = driver.Exclusive
				}
			}}
		},
	},
	{
		Rule: "names/what a stranger destroyed is over", Fault: "confirms from memory",
		hooks: logged(func(l *log) hooks {
			return hooks{renew: eachRenewal(func(d *proxy, ctx context.Context, h driver.Hold) error {
				if ttl, _, released := l.of(h.ID); ttl > 0 && !released {
					d.renewOne(ctx, h)
					return nil
				}
				return driver.ErrNotHeld
			})}
		}),
	},
}
