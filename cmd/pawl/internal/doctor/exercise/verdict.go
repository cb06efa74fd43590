package exercise

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redlock"
)

// problem is a wrong response.
type problem struct {
	text    string
	outcome Outcome
	proven  bool // no delay can explain it
}

func (p *problem) Error() string { return p.text }

// violation returns a problem that no delay can explain, such as a grant that arrives while another hold is valid.
func violation(text string) error { return &problem{text: text, outcome: Failed, proven: true} }

// suspicion returns a problem that a delay could explain, such as a lock that is not yet free.
func suspicion(text string) error { return &problem{text: text, outcome: Failed} }

// flaw returns a suspicion of something that does not break locks.
func flaw(text string) error { return &problem{text: text, outcome: Warned} }

// errTooSlow ends an attempt whose hold may have expired before a response arrived.
var errTooSlow = errors.New("this machine or the server was too slow: a TTL passed before a response arrived")

// verdict is the result of a check for one kind.
type verdict struct {
	kind    driver.Kind
	outcome Outcome
	why     string
	log     []string // of the last attempt
	earlier []string // why the others were repeated
	observations
}

const (
	maxAttempts = 3
	retryPause  = 500 * time.Millisecond
)

// judge makes attempts until one passes, or until the evidence is enough:
//
//	a violation, or a permanent error   fails at once
//	a suspicion                         counts if two attempts without a delay have it
//	an error that a retry may fix       is skipped
//	another error                       fails if all attempts get one without a delay, while the backend can be read
func (s *session) judge(ctx context.Context, c check, kind driver.Kind) verdict {
	v := verdict{kind: kind, outcome: Skipped}
	conclude := func(outcome Outcome, why string, log []string) verdict {
		return verdict{kind: kind, outcome: outcome, why: why, log: log, earlier: v.earlier}
	}
	suspicions, rejections := 0, 0
	ttl := shortTTL
	for i := range maxAttempts {
		if i > 0 {
			if !task.Sleep(ctx, retryPause) {
				break
			}
			v.earlier = append(v.earlier, fmt.Sprintf("%s, attempt %d: %s", kindNouns[kind], i, v.why))
		}
		a := s.newAttempt(ctx, kind, ttl)
		err := c.run(ctx, a)
		delayed := s.delays.since(a.began)
		log := a.finish(ctx)
		if err == nil {
			return verdict{kind: kind, earlier: v.earlier, observations: a.observations}
		}

		p, isProblem := errors.AsType[*problem](err)
		v.why = "a request failed: " + brief(err)
		switch {
		case isProblem && p.proven:
			return conclude(p.outcome, p.text, log)
		case ctx.Err() != nil:
			return v
		case isProblem && delayed:
			v.why = "this machine or the server was too slow to tell whether this is a fault: " + p.text
		case isProblem:
			suspicions++
			if suspicions == 2 {
				return conclude(p.outcome, p.text, log)
			}
			v.why = "seen once, and not confirmed: " + p.text
		case errors.Is(err, errTooSlow):
			v.why = err.Error()
			ttl *= 2
		case driverkit.Permanent(err):
			return conclude(Failed, "a request is refused: "+a.anonymous(err), log)
		case !s.responds(ctx):
			return v
		case delayed || isTransient(err):
			ttl *= 2 // It is also the drivers' timeout.
		default:
			rejections++
			if rejections == maxAttempts {
				return conclude(Failed, "a request always fails: "+a.anonymous(err), log)
			}
		}
	}
	return v
}

// isTransient reports whether err may come from load or from an outage.
func isTransient(err error) bool {
	if rejectsStatement(err) {
		return false
	}
	var throttled interface{ RetryDelay() time.Duration }
	var network net.Error
	var quorum *redlock.QuorumError // It does not tell a slow member from a faulty one.
	return errors.As(err, &throttled) || errors.As(err, &network) || errors.As(err, &quorum) ||
		driverkit.IsAny(err, driver.ErrNotDone, driver.ErrUnavailable, context.DeadlineExceeded, io.EOF, io.ErrUnexpectedEOF)
}

// rejectsStatement reports whether a database cannot run a statement at all. Its driver says only "not applied".
func rejectsStatement(err error) bool {
	code := sqlerr.Of(err)
	const syntaxError, noSuchFunction, notSupported = 1064, 1305, 1235
	return strings.HasPrefix(code.SQLState, "42") || strings.HasPrefix(code.SQLState, "0A") || // the same, on PostgreSQL
		slices.Contains([]int{syntaxError, noSuchFunction, notSupported}, code.MySQL)
}

// responds reports whether the backend can be read. If not, the remaining checks are skipped.
func (s *session) responds(ctx context.Context) bool {
	inspector, ok := s.Drivers[0].(driver.Inspector)
	if !ok {
		return true
	}
	if s.obstacle(ctx) != nil || s.pace.wait(ctx) != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	_, err := inspector.Inspect(ctx, s.prefix+"unused")
	if err == nil || driverkit.Permanent(err) {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable = errors.New("the backend has stopped responding")
	return false
}

// brief returns the text of err as one line.
func brief(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

// anonymous is brief without the attempt's random names, so that one cause has one text for all kinds.
func (a *attempt) anonymous(err error) string {
	text := brief(err)
	for _, name := range a.ledger.names() {
		text = strings.ReplaceAll(text, name, a.prefix+"…")
	}
	return text
}
