package progress

import (
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/client"
)

const (
	// TagLength is the length of a reaction's tag.
	TagLength = 4
	// MaxHoles bounds the size of a watermark. Further holes hold it back instead.
	MaxHoles = 256
)

// A Watermark says how far one stream has read one input partition. An input that was refused or
// changed nothing leaves no event, so only the watermark in a later event keeps it from being decided
// on again, on a newer state. A watermark never becomes false.
//
// Its text is partition:epoch:next:reactions, and then :hole for each hole.
type Watermark struct {
	// Partition has a hash of the topic's id, since a recreated topic has other records.
	Partition string
	// epoch is the leader epoch of the last input. After a loss, new records get old offsets but higher epochs.
	epoch int64
	// next is the offset below which the stream's inputs are decided on.
	next int64
	// reactions has the tags of the writer's reactions. The writer has not looked at other inputs.
	reactions string
	// holes are the ascending offsets below next that were parked, and may concern the stream.
	holes []int64
}

// Last returns the leader epoch and the offset of the last input that the watermark has passed.
func (w *Watermark) Last() (epoch int32, offset int64) { return int32(w.epoch), w.next - 1 }

func (w *Watermark) hasReaction(tag string) bool {
	for rest := w.reactions; rest != ""; rest = rest[TagLength:] {
		if rest[:TagLength] == tag {
			return true
		}
	}
	return false
}

func (w *Watermark) hasOffset(offset int64) bool {
	return offset < w.next && !slices.Contains(w.holes, offset)
}

// includes reports whether w says all that another watermark does.
func (w *Watermark) includes(other *Watermark) bool {
	if w.Partition != other.Partition || w.epoch < other.epoch || w.next < other.next {
		return false
	}
	for rest := other.reactions; rest != ""; rest = rest[TagLength:] {
		if !w.hasReaction(rest[:TagLength]) {
			return false
		}
	}
	return !slices.ContainsFunc(w.holes, other.hasOffset)
}

// Watermarks are those of one stream, oldest first. Their text is separated by spaces.
type Watermarks []Watermark

// maxWatermarks bounds those of an event, and those that a stream keeps of one partition.
const maxWatermarks = 16

// With returns the list with a watermark in place of those that it includes. It may change the list.
func (list Watermarks) With(w *Watermark) Watermarks {
	list = append(slices.DeleteFunc(list, func(old Watermark) bool { return w.includes(&old) }), *w)
	return list[max(0, len(list)-maxWatermarks):]
}

// Cover reports whether the stream has decided on a record of a partition, for the reaction with a tag.
func (list Watermarks) Cover(r *client.Record, partition, tag string) bool {
	return slices.ContainsFunc(list, func(w Watermark) bool {
		return w.Partition == partition && int64(r.LeaderEpoch) <= w.epoch && w.hasOffset(r.Offset) && w.hasReaction(tag)
	})
}

func (list Watermarks) String() string {
	text := make([]byte, 0, 64)
	for i, w := range list {
		if i > 0 {
			text = append(text, ' ')
		}
		text = strconv.AppendInt(append(append(text, w.Partition...), ':'), w.epoch, 10)
		text = strconv.AppendInt(append(text, ':'), w.next, 10)
		text = append(append(text, ':'), w.reactions...)
		for _, hole := range w.holes {
			text = strconv.AppendInt(append(text, ':'), hole, 10)
		}
	}
	return string(text)
}

// ParseWatermarks leaves out those that are malformed.
func ParseWatermarks(text string) Watermarks { return appendParsed(nil, text) }

// MergeWatermarks adds the watermarks in a text to those that a store has of their partitions.
func MergeWatermarks(text string, get func(partition string) string, set func(partition, text string)) {
	var added, stored [2]Watermark // These fit the usual lists, which then need no allocation.
	for _, w := range appendParsed(added[:0], text) {
		set(w.Partition, appendParsed(stored[:0], get(w.Partition)).With(&w).String())
	}
}

func appendParsed(list Watermarks, text string) Watermarks {
	for text != "" {
		var rest string
		rest, text, _ = strings.Cut(text, " ")
		valid := true
		field := func() (value string) {
			value, rest, _ = strings.Cut(rest, ":")
			return value
		}
		number := func() int64 {
			n, err := strconv.ParseInt(field(), 10, 64)
			valid = valid && err == nil
			return n
		}
		w := Watermark{Partition: field(), epoch: number(), next: number(), reactions: field()}
		for rest != "" {
			w.holes = append(w.holes, number())
		}
		if valid && len(w.reactions)%TagLength == 0 {
			list = append(list, w)
		}
	}
	return list
}
