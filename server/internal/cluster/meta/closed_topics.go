package meta

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/stela-db/stela/log/record"
)

// The configs of topics that are copies.
const (
	// KeyCopySource closes a topic: it accepts only placed batches until the config is deleted.
	KeyCopySource = "copy.source"
	// KeyCopyOrigin is a note of the copying program that outlasts the opening.
	KeyCopyOrigin = "copy.origin"

	keyCopyChecked = "copy.checked"
)

// maxCopySourceBytes keeps the errors that quote a source readable.
const maxCopySourceBytes = 1000

func isClosed(configs map[string]string) bool { return configs[KeyCopySource] != "" }

func validateCopySource(value string) error {
	if len(value) > maxCopySourceBytes {
		return fmt.Errorf("it may have at most %d bytes", maxCopySourceBytes)
	}
	return nil
}

// close suspends the options that would reject, change or expire records. The source has accepted
// them, perhaps under other configs, and it decides how long they stay.
func (o *TopicOptions) close(source string) {
	o.Closed, o.Importing = true, strings.HasPrefix(source, "import ")
	o.RetentionMs, o.RetentionBytes = -1, -1
	o.MaxMessageBytes, o.MaxRecordBytes = MaxMessageBytes, math.MaxInt32
	o.TimestampBeforeMs, o.TimestampAfterMs = math.MaxInt64, math.MaxInt64
	o.LogAppendTime, o.Recompress = false, false
}

// HasCopied reports whether an offset is one that a link, an import or a restore has kept from its source.
func (t *Topic) HasCopied(partition int32, offset record.Offset) bool {
	if ends := t.copiedEnds(); int(partition) < len(ends) {
		return offset < ends[partition]
	}
	return t.Options.Closed
}

// copiedEnds returns the ends of the partitions when the copy was opened, or nil if its origin lacks them.
func (t *Topic) copiedEnds() []record.Offset {
	var origin struct{ Ends []record.Offset }
	if json.Unmarshal([]byte(t.Configs[KeyCopyOrigin]), &origin) != nil {
		return nil
	}
	return origin.Ends
}

// WhyClosed tells a client why a closed topic rejects its request, and what to do.
func (t *Topic) WhyClosed() string {
	source, step := t.Configs[KeyCopySource], "keep writing to the source until 'stela link promote' has opened it"
	if t.Options.Importing {
		step = "wait for the import or restore, or repeat its command if it has stopped"
	}
	return fmt.Sprintf("topic %s is closed while it is copied from %q; %s", t.Name, source, step)
}

// checkStaysCopy rejects new configs that would close a topic, give it another source, or convert it
// while it is closed.
func checkStaysCopy(t *Topic, configs map[string]string) error {
	switch {
	case isClosed(configs) && configs[KeyCopySource] != t.Configs[KeyCopySource]:
		return fmt.Errorf("%s can be set only when a topic is created; delete topic %q, or copy to a new one: %w", KeyCopySource, t.Name, ErrInvalidConfig)
	case isClosed(t.Configs) && isEventStore(configs) && !t.Options.EventStore:
		return fmt.Errorf("%s: %w", t.WhyClosed(), ErrPolicyViolation)
	}
	return nil
}
