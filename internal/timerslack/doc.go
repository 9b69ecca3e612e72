// Package timerslack lets the kernel merge a program's shortest sleeps with other wake-ups.
//
// While a Go program makes blocking system calls, the runtime's monitor thread sleeps for 20 µs at a
// time. For small writes, those wake-ups are almost half of a node's context switches. A write itself
// waits for no timer, and Go's own timers have a resolution of a millisecond when the program is idle.
package timerslack
