// Package survey reads from the log what package deploy needs to know about a program's past, and counts the
// stored events that confirm or refute its findings. It writes nothing to the log.
//
// The survey cannot run a release's code, so each [Component] brings the functions that decode and fold its events.
package survey
