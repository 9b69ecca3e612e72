// Package progress records how far a service has come in its topics. It does no I/O.
//
// A [Position] follows the fold, a [Tracker] the inputs of an instance, and a [Watermark] the inputs
// of one stream. Each may lag behind, which repeats work, but none covers a record that is still open.
package progress
