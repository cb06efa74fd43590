//go:build !race

package server_test

import "time"

const minTTL = time.Second
