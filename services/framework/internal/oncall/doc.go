// Package oncall lists an entity's pending calls and timers, and lets an operator act on them. It has both sides of
// the routes /ops/calls and /ops/timers.
//
// A list comes from the rows of package outbox, so every instance gives the same one, and nothing is written for
// it. An instance of a divided entity reads the partitions that it does not hold into a [Mirror]. An action is an
// ordinary decision on its stream, which any instance may take. The stream's owner learns of it from the log.
package oncall
