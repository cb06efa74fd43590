// Package cron tests packages cronlock and gocronlock with their schedulers on a real Redis. The tests are in this
// module so that module cronlock does not require a Redis client.
package cron
