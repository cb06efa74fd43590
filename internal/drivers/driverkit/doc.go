// Package driverkit has the parts of the driver contract that pawl's drivers implement alike: a driver's [Lifetime], the
// [Runner] of its cleanup, the notification of a waiter, listings, and the errors that the client recognizes beyond those of
// package driver.
package driverkit
