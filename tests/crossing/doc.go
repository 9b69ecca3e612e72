// Package crossing tests where features meet. On real processes, it crosses each change that removes,
// moves or rewinds data with each holder of a position or a copy.
//
// Every change runs through the same story, with an ordinary topic and an event store:
//
//	write 0 1      the holders read them; a restore or a recovery returns to this moment
//	write 2 3      the holders read them
//	write 4 5 6    nobody reads them
//	the change
//	write 7 8 9    the holders continue, and report what they get
//
// The records 0, 2, 4 and 5 have the key a, and the others the key b.
//
// TestErasureByBytes crosses erasure with each path that copies an event, and searches for what is left.
package crossing
