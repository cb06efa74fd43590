//go:build race

package server_test

import "time"

const minTTL = 2 * time.Second // everything takes several times as long
