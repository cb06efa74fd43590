package redlock

import (
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// A call returns when a majority has responded, so a slow member may still have a vote that nobody wants, or may yet
// give one. Such a leftover is recorded at the member until its cleanup ends.

// maxBacklog is the number of leftovers from which a failing member is skipped, even if no quorum remains without it.
// Each request with an unknown outcome would add another for a TTL. Their cleanups show when the member is back.
const maxBacklog = 64

// trackLeftoverLocked records whether the claim is a leftover at a member.
func (c *claim) trackLeftoverLocked(v *voter) {
	unwanted := c.phase == phaseIdle || c.phase == phaseEnded
	leftover := unwanted && (v.busy || (v.state != idle && v.state != retired))
	switch {
	case leftover && !v.leftover:
		v.addLeftover(c.req.Name, c.req.ID)
	case !leftover && v.leftover:
		v.removeLeftover(c.req.Name, c.req.ID)
	}
	v.leftover = leftover
}

func (m *member) addLeftover(name, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leftovers[name] = append(m.leftovers[name], id)
	m.backlog++
}

func (m *member) removeLeftover(name, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.backlog--
	ids := m.leftovers[name]
	if len(ids) == 1 {
		delete(m.leftovers, name)
		return
	}
	i := slices.Index(ids, id)
	m.leftovers[name] = slices.Concat(ids[:i], ids[i+1:]) // a copy, since requests in flight read the old slice
}

func (m *member) hasFullBacklog() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.backlog >= maxBacklog
}

// leftoversOf returns the IDs of the leftovers of a name. The caller must not modify them.
func (m *member) leftoversOf(name string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leftovers[name]
}

// refusedByLeftover reports whether err may be a refusal because of one of the leftovers that the member had when the
// request was sent. One that names another holder is not, even of a semaphore: the name is in use, and a busy process
// always has leftovers.
func refusedByLeftover(err error, leftovers []string) bool {
	if len(leftovers) == 0 {
		return false
	}
	if held, ok := errors.AsType[*driver.HeldError](err); ok && held.By.ID != "" {
		return slices.Contains(leftovers, held.By.ID)
	}
	return errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrMismatch)
}

// mayBeFreeWithoutLeftovers reports whether the members that refused because of leftovers decide an attempt, since too few
// refused for another reason.
func (c *claim) mayBeFreeWithoutLeftovers(leftovers, otherRefusals int) bool {
	return leftovers > 0 && otherRefusals <= len(c.voters)-c.need
}
