// Package redlock holds locks on a majority of an odd number of independent backends, usually Redis servers. It works
// as long as more than half of its members do. It follows Redis's Redlock algorithm (antirez, 2014) and adds fencing
// tokens, a quarantine for restarted members, queued waiters, and the cleanup of requests with an unknown outcome.
//
//	locks := pawl.New(redlock.New([]driver.Driver{a, b, c}, nil))
//
// [Driver] is the quorum, [Options] configure it, and [QuorumError] says which members failed. Errors name members by
// their position in [New], from 1. Members may be different kinds of backend. See docs/backends/redlock.md for the settings.
//
// # Guarantees
//
//   - Exclusion. Two conflicting holds are never trusted at the same time, provided that members keep acknowledged
//     writes while they run and that clocks run at the same rate within 1 %. A member may lose everything in a restart.
//   - Tokens. A later conflicting hold has a larger token, whatever the members' clocks say, provided that its majority
//     and that of the previous hold share a member that kept its data.
//   - Latency. An acquisition takes one to two and a half round trips to the slowest member that it needs; a refusal, a
//     renewal and a release take one, unless the vote is split. No request to a member takes longer than
//     [Options.NodeTimeout].
//   - Progress. Of simultaneous requests for a free name, one is granted while enough members respond, provided that
//     no client is paused or much slower than the others. See "Split votes".
//   - Cleanup. Whatever a failed or cancelled request may have acquired is released in the background, until the
//     member confirms that or the TTL is over.
//
// # Not guaranteed
//
//   - Strict order. Waiters are normally served in order of arrival, but each member has its own queue. Fair and Leader
//     are [errors.ErrUnsupported].
//   - Exclusion after a member loses a hold without restarting (a deleted key, a failover to a replica). A
//     resource that checks tokens (package fence) is still safe.
//   - A Once result or minimum hold that is longer than MaxTTL, if members restart empty meanwhile and fewer than a
//     majority still have it. One restart is enough if only a bare majority stored it.
//   - Semaphores with a bare majority. A permit of a semaphore with limit L needs more than N·L/(L+1) of the N members:
//     4 of 5 for a limit of two or three, and all members for a limit of N-1 or more.
//
// # Acquiring
//
// An attempt requests the hold from all members at once. Each member that grants it proposes a token. When a majority
// has voted, the largest proposal becomes the fencing token and is written back ([driver.Raiser]) to the members that
// still have the hold. The grant is reported when a majority has confirmed that. It is trusted from before the first
// request for the TTL, less 1 % and 2 ms for clock drift. If a member cannot raise tokens, all tokens are 0.
//
// A Redis member stores a token for a free mutex together with its vote. If all members have thereby stored the same
// one, there is no write-back, and the acquisition takes one round trip. docs/internals/redlock.md says when.
//
// A renewal that a majority confirms also restores the hold at the other members. A hold that a majority does not have
// is lost even if it could be restored, because it may have been force-released. Its remaining votes stay
// until the hold would have expired, so that a holder which has lost a vote to a restart has time to stop.
//
// # Restarts
//
// When it stores the token, each voter that implements [driver.Incarnated] is asked for its run ID and uptime. Its
// vote counts only if it has run for [Options.MaxTTL], by when every hold that it may have lost has expired. So a new
// quorum grants nothing for MaxTTL after its members first start. A member that cannot report its uptime is assumed to
// keep its data; [Options.Durable] declares that of all members.
//
// # Waiting
//
// A waiter joins the queue of every member that refuses it, and is notified by them. A released lock therefore passes
// to the next waiter in three round trips. Members in Redis or in memory order waiters by when they began to wait, so
// they agree. If the queues disagree about who is next, the order of the first working member prevails.
//
// # Split votes
//
// Simultaneous requests that do not wait can each get some votes, but too few. One of them is then granted, and the
// others are [driver.ErrHeld]. Settling that can add about 200 ms to a call, or ten round trips if that is longer.
// docs/internals/redlock.md has the rules.
package redlock
