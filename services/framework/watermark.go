package framework

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
)

const (
	// tagLength is the length of a reaction's tag.
	tagLength = 4
	// maxHoles bounds the size of a watermark. Further holes hold it back instead.
	maxHoles = 256
)

// A watermark says how far one stream has read one input partition. An input that was refused or
// changed nothing leaves no event, so only the watermark in a later event keeps it from being decided
// on again, on a newer state. A watermark never becomes false.
//
// Its text is partition:epoch:next:reactions, and then :hole for each hole.
type watermark struct {
	// partition has a hash of the topic's id, since a recreated topic has other records.
	partition string
	// epoch is the leader epoch of the last input. After a loss, new records get old offsets but higher epochs.
	epoch int64
	// next is the offset below which the stream's inputs are decided on.
	next int64
	// reactions has the tags of the writer's reactions. The writer has not looked at other inputs.
	reactions string
	// holes are the ascending offsets below next that were parked, and may concern the stream.
	holes []int64
}

// shortHash returns so many characters of a text's hash.
func shortHash(text string, length int) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:length])[:length]
}

func (w *watermark) hasReaction(tag string) bool {
	for rest := w.reactions; rest != ""; rest = rest[tagLength:] {
		if rest[:tagLength] == tag {
			return true
		}
	}
	return false
}

func (w *watermark) hasOffset(offset int64) bool {
	return offset < w.next && !slices.Contains(w.holes, offset)
}

// includes reports whether w says all that another watermark does.
func (w *watermark) includes(other *watermark) bool {
	if w.partition != other.partition || w.epoch < other.epoch || w.next < other.next {
		return false
	}
	for rest := other.reactions; rest != ""; rest = rest[tagLength:] {
		if !w.hasReaction(rest[:tagLength]) {
			return false
		}
	}
	return !slices.ContainsFunc(w.holes, other.hasOffset)
}

// watermarks are those of one stream, oldest first. Their text is separated by spaces.
type watermarks []watermark

// maxWatermarks bounds those of an event, and those that a stream keeps of one partition.
const maxWatermarks = 16

// with returns the list with a watermark in place of those that it includes. It may change the list.
func (list watermarks) with(w *watermark) watermarks {
	list = append(slices.DeleteFunc(list, func(old watermark) bool { return w.includes(&old) }), *w)
	return list[max(0, len(list)-maxWatermarks):]
}

func (list watermarks) String() string {
	text := make([]byte, 0, 64)
	for i, w := range list {
		if i > 0 {
			text = append(text, ' ')
		}
		text = strconv.AppendInt(append(append(text, w.partition...), ':'), w.epoch, 10)
		text = strconv.AppendInt(append(text, ':'), w.next, 10)
		text = append(append(text, ':'), w.reactions...)
		for _, hole := range w.holes {
			text = strconv.AppendInt(append(text, ':'), hole, 10)
		}
	}
	return string(text)
}

// parseWatermarks leaves out those that are malformed.
func parseWatermarks(text string) (list watermarks) {
	for rest := range strings.FieldsSeq(text) {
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
		w := watermark{partition: field(), epoch: number(), next: number(), reactions: field()}
		for rest != "" {
			w.holes = append(w.holes, number())
		}
		if valid && len(w.reactions)%tagLength == 0 {
			list = append(list, w)
		}
	}
	return list
}
