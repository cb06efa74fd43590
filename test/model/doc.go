// Package model holds the tests of the client (package pawl) that need a scripted network or a SQL database.
//
// There is one file for each subject. The tests run in fake time over memlock, and each call to the driver is checked
// against its contract. TestContention runs in real time, and hits the windows that fake time passes over. Random
// programs are the job of the simulator in test/sim.
//
// A suspended machine cannot be simulated here: in a synctest bubble the clock that counts a suspend and the one
// that does not are the same. A paused process is tested as a backend that does not respond.
package model
