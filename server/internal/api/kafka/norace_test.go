//go:build !race

package kafka_test

// raceDetected reports whether the tests run under the race detector, which is slow.
const raceDetected = false
