// Package programs tests fixed sequences of faults that the generated programs of test/faults do not check, or reach
// only by chance. Each runs in several processes over memory, files, Redis, PostgreSQL, MariaDB, etcd and ZooKeeper.
//
//   - Election: Election.Run continues after a killed leader, a paused leader and a restart of the server.
//   - Cron: the tick of a killed process is taken over, and ticks are missed only around a kill.
//   - Wrapped: nodes of package cronlock run no tick twice.
//   - Guards: each kind of fenced resource rejects the write of a paused holder.
//
// To run them:
//
//	go test ./test/programs                           # each for a few seconds
//	go test ./test/programs -long -run TestUses//Cron # the job for a minute, with a kill every ten seconds
package programs
