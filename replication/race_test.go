//go:build race

package replication

import "runtime"

// The timers of a synctest bubble share one context of the race detector, which crashes when two threads use it at
// once. These tests run enough timers for that. Races are found by their missing order, so one thread finds them too.
var _ = runtime.GOMAXPROCS(1)
