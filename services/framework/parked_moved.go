package framework

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// The fix for a parked input may move it to another stream, whose watermarks and checkpoint have passed
// it. Releasing a local copy allows for that. An instance without a copy learns from the checkpoints
// which stream the input waited for, and parks the input again if it has moved.

// A parkedStream names a stream that a parked input waits for.
type parkedStream struct {
	state.RecordPosition
	Stream uint32 `json:"stream"` // a checksum, since names can be long
}

func streamChecksum(stream string) uint32 { return crc32.ChecksumIEEE([]byte(stream)) }

// withStreams returns the checkpoint with one stream for each of its parked inputs that has any.
func (c checkpoint) withStreams(current map[state.RecordPosition]uint32) checkpoint {
	before := c
	c.Streams = nil
	for _, p := range c.Parked {
		stream, found := current[p]
		if !found {
			stream, found = before.streamOf(p)
		}
		if found {
			c.Streams = append(c.Streams, parkedStream{p, stream})
		}
	}
	return c
}

func (c checkpoint) streamOf(p state.RecordPosition) (stream uint32, found bool) {
	i, found := slices.BinarySearchFunc(c.Streams, p, func(s parkedStream, p state.RecordPosition) int { return byPosition(s.RecordPosition, p) })
	if !found {
		return 0, false
	}
	return c.Streams[i].Stream, true
}

// parkMoved parks an input that another instance has parked for a stream that it no longer concerns.
// The queue stands for that stream, so its inputs keep their order.
func (s *session) parkMoved(t *term, r *client.Record, streams []string) (bool, error) {
	former, listed := t.parkedFor[positionOf(r)]
	if !listed || len(streams) == 0 || s.isDroppedInput(r) || slices.ContainsFunc(streams, func(s string) bool { return streamChecksum(s) == former }) {
		return false, nil
	}
	return s.core.parkInput(state.Stream{Topic: s.definition.Topic, Key: fmt.Sprintf("(moved %08x)", former)}, r, "its stream has changed")
}
