package spec

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// TestEveryTickOfALongHistoryEnds is TestEveryTickEnds for far more ticks than a job lists. It combines failures and
// downtimes of hundreds of ticks, reruns, and dismissals that race with those. Afterwards every tick has succeeded, is
// outstanding or dismissed, or is counted as dropped, and what the job says about it is true.
func TestEveryTickOfALongHistoryEnds(t *testing.T) {
	for seed := range *tickSeeds / 4 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withSite(t, func(site *site) {
				s := &longScenario{site: site, random: rand.New(rand.NewPCG(seed, 0)), node: site.addServer(0),
					plan: []pawl.Plan{plan.Every(time.Minute), unevenMinutes}[seed%2], ticks: map[time.Time]*tickLife{}}
				s.node.roundTrip.Store(int64(20 * time.Millisecond))
				s.start()
				s.pass(2)
				for range 3 {
					s.trouble()
					s.operate()
					s.check()
				}
				s.stop()
			})
		})
	}
}

// longScenario is one run of TestEveryTickOfALongHistoryEnds. The mutex of its site guards ticks and outcome.
type longScenario struct {
	*site
	random *rand.Rand
	plan   pawl.Plan
	node   *server
	stop   func()

	ticks   map[time.Time]*tickLife
	outcome func(tick time.Time) error // of each run; nil: it succeeds
}

// tickLife is what has really happened to a tick.
type tickLife struct {
	runs      int
	succeeded bool
	dismissed bool // and not requested since
}

// life returns the entry of tick. The caller holds the mutex.
func (s *longScenario) life(tick time.Time) *tickLife {
	if s.ticks[tick.UTC()] == nil {
		s.ticks[tick.UTC()] = &tickLife{}
	}
	return s.ticks[tick.UTC()]
}

func (s *longScenario) work(ctx context.Context) error {
	tick := pawl.Tick(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	life := s.life(tick)
	if life.succeeded || life.dismissed {
		s.Errorf("VIOLATION: the tick %v is run again: %+v", tick, life)
	}
	life.runs++
	if s.outcome != nil {
		return s.outcome(tick)
	}
	life.succeeded = true
	return nil
}

func (s *longScenario) start() {
	ctx, cancel := context.WithCancel(s.ctx)
	var running task.Group
	running.Go(func() { s.node.locks.ScheduleOn("job", s.plan).Run(ctx, s.work) })
	s.stop = func() {
		cancel()
		<-running.Idle()
	}
}

// pass sleeps for about the given number of minutes, until no tick is near.
func (s *longScenario) pass(minutes int) {
	time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Duration(minutes)*time.Minute + 20*time.Second)))
}

func (s *longScenario) setOutcome(outcome func(time.Time) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outcome = outcome
}

// trouble lets hundreds of ticks in a row fail or pass without a node. The last kind of failure overflows the history.
func (s *longScenario) trouble() {
	minutes := 200 + s.random.IntN(200)
	switch s.random.IntN(3) {
	case 0:
		s.stop()
		s.pass(minutes)
		s.start()
	case 1:
		s.setOutcome(func(time.Time) error { return errNoPaper })
		s.pass(minutes)
	case 2:
		s.setOutcome(func(tick time.Time) error {
			if tick.Minute()%2 == 0 {
				panic("no paper")
			}
			return errNoPaper
		})
		s.pass(minutes)
	}
	if s.random.IntN(3) > 0 {
		s.setOutcome(nil)
	}
	s.pass(2)
}

func (s *longScenario) job() pawl.Job {
	job, err := s.operator.Job(s.ctx, "job")
	wantIs(s, err, nil)
	return job
}

// due returns the ticks that the job has had so far.
func (s *longScenario) due() (ticks []time.Time) {
	for tick := s.plan.Next(s.epoch); tick.Before(time.Now()); tick = s.plan.Next(tick) {
		ticks = append(ticks, tick.UTC())
	}
	return ticks
}

// operate acts on some single ticks, and then requests all. It mostly dismisses them while the node is serving those.
func (s *longScenario) operate() {
	due := s.due()
	for range s.random.IntN(6) {
		tick := due[s.random.IntN(len(due))]
		switch r, ok := s.job().RerunnableTick(tick); {
		case r.Outstanding && s.random.IntN(2) == 0:
			s.dismiss(pawl.TickSelection{Tick: tick})
		case ok:
			s.mu.Lock()
			s.life(tick).dismissed = false
			s.mu.Unlock()
			wantIs(s, s.operator.RerunJob(s.ctx, "job", tick, r.Attempt), nil)
		}
	}
	s.pass(1)

	_, err := s.operator.RerunTicks(s.ctx, "job", pawl.TickSelection{All: true})
	wantIs(s, err, nil)
	if s.random.IntN(3) > 0 {
		time.Sleep(time.Duration(10_000+s.random.IntN(20_000)) * time.Millisecond)
		s.dismiss(pawl.TickSelection{All: true})
	}
	for s.pass(1); s.job().Ticks.Requested > 0 || s.job().Running != nil; {
		s.pass(1)
	}
}

// dismiss notes the ticks that the result calls dismissed. It takes the ticks that this does not list from the job.
func (s *longScenario) dismiss(selection pawl.TickSelection) {
	ticks, err := s.operator.DismissTicks(s.ctx, "job", selection)
	wantIs(s, err, nil)
	s.mu.Lock()
	for _, r := range ticks {
		s.life(r.Tick).dismissed = r.Dismissed
	}
	s.mu.Unlock()
	time.Sleep(time.Second) // A run that was starting has ended by then.

	job := s.job()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range ticks {
		if runs := s.life(r.Tick).runs; r.Attempt != runs {
			s.Errorf("VIOLATION: after %d runs, the dismissal has returned %+v", runs, r)
		}
	}
	for _, tick := range s.due() {
		if r, _ := job.RerunnableTick(tick); selection.All && !r.Outstanding && !s.life(tick).succeeded {
			s.life(tick).dismissed = true
		}
	}
}

// check compares what the job says about each tick with what has happened.
func (s *longScenario) check() {
	job := s.job()
	s.mu.Lock()
	defer s.mu.Unlock()
	var counts pawl.TickCounts
	for _, tick := range s.due() {
		life := s.life(tick)
		switch r, isKnown := job.RerunnableTick(tick); {
		case isKnown && (life.succeeded || r.Attempt != life.runs || r.Dismissed != life.dismissed || r.Outstanding == r.Dismissed):
			s.Errorf("VIOLATION: the tick %+v is shown as %+v", life, r)
		case r.Outstanding:
			counts.Outstanding++
		case !isKnown && !life.succeeded:
			_, err := s.operator.RerunTicks(s.ctx, "job", pawl.TickSelection{Tick: tick, DryRun: true})
			if text := errText(err); !strings.Contains(text, "too old") {
				s.Errorf("%sthe dropped tick %v: %v", testkit.ViolationIf(strings.Contains(text, "has succeeded")), tick, err)
			}
			if !life.dismissed {
				counts.Dropped++
				counts.LastDropped = tick
				if counts.Dropped == 1 {
					counts.FirstDropped = tick
				}
			}
		}
	}
	wantSafe(s, "the counts", job.Ticks, counts)
}
