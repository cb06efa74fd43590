// Package cronlock makes the jobs of a cron library run on one node per tick. [Parse] turns a cron expression into a
// plan, [Job.Wrap] is the wrapper for robfig/cron, and package gocronlock has the Locker and the Elector for gocron. For
// another library, use [Job] directly.
//
// If you do not already use a cron library, use pawl.Client.ScheduleOn instead:
//
//	plan, err := cronlock.Parse("CRON_TZ=Europe/Berlin 30 3 * * *")
//	…
//	err = locks.ScheduleOn("report", plan).Run(ctx, report)
//
// It decides when to run, so it can do what a wrapper cannot: take over the tick of a node that dies, catch up on a
// tick that all nodes have missed, and cancel a run whose lock is lost.
//
// # How a tick is identified
//
// When its scheduler fires, a node requests the latest tick of the plan by its own clock. Nodes that fire for one tick
// therefore request the same one, however their clocks differ. The first acquires it, and it stays recorded after the
// run; the others are refused. A run also holds the Mutex with the job's name, so runs do not overlap: a tick that
// comes during a run is skipped.
//
// # What is not guaranteed
//
//   - A tick is lost if its node dies, or if the backend does not respond at that time.
//   - A job without a history, as with gocron, does not remember an earlier plan. After a change to a less frequent plan,
//     a scheduler that fires at once may repeat a tick that is over an hour old.
//   - A node whose clock is more than an hour behind may repeat the ticks of the others.
//   - If the lock is lost during a run, because of a pause or of an outage longer than the TTL, a node whose clock is
//     behind may run that tick too. These libraries cannot cancel the job. Where the job has the run's context, it can
//     get its fencing token from pawl.FromContext and use package fence.
package cronlock
