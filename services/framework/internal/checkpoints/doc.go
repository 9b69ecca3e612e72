// Package checkpoints defines the compacted topic that the instances of a service share.
//
// Each record is an [Entry], and a [Log] is the result of reading them in order. Instances of several
// releases write to one topic, so the keys and the JSON of entries must never change.
package checkpoints
