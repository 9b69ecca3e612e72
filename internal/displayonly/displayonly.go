// Package displayonly marks the committed offsets that a group's members write but never read.
//
// A service keeps its position in checkpoints, and commits offsets so that tools can show its lag. Changing
// them would have no effect, so the server accepts only marked offsets for a group that has such ones.
package displayonly

// Metadata is the metadata of a marked offset. It is stored, so it must never change.
const Metadata = "stela: display only"

// Reason says why such offsets cannot be changed, and what to do instead.
const Reason = "the group only displays the lag of a service, which ignores its offsets; use StartAt to react to earlier events, or the service's command 'parked' to retry or drop one"
