package simtest

import (
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/log/record"
)

// maxViolations limits the number of reported violations.
const maxViolations = 20

type recordPosition struct {
	partition int32
	offset    int64
}

// History records what the clients observe. It is safe for concurrent use.
type History struct {
	start time.Time

	mu            sync.Mutex // guards the fields below
	acked         map[recordPosition]string
	ackedAt       map[recordPosition]time.Time
	seen          map[recordPosition]string // values read by any reader
	next          map[string]int64          // per reader and partition: next expected offset
	committed     map[string]int64          // per group and partition: highest acknowledged commit
	appended      map[string]string         // per "stream/version": ID of the acknowledged event
	keys          map[string]*keyHistory    // of the compacted topic
	transfers     map[string]transfer       // transactions, by their value
	seenTransfers map[transferCopy]bool
	decisions     map[string]verdict // by ID
	deliveries    map[job][]*jobDelivery
	violations    []string
	acks          int
	reads         int
	appends       int
}

// NewHistory returns an empty history.
func NewHistory() *History {
	return &History{
		start: time.Now(), acked: map[recordPosition]string{}, seen: map[recordPosition]string{}, next: map[string]int64{},
		committed: map[string]int64{}, appended: map[string]string{}, keys: map[string]*keyHistory{},
		transfers: map[string]transfer{}, seenTransfers: map[transferCopy]bool{}, decisions: map[string]verdict{},
		deliveries: map[job][]*jobDelivery{}, ackedAt: map[recordPosition]time.Time{},
	}
}

func (h *History) violate(format string, arguments ...any) {
	if len(h.violations) < maxViolations {
		h.violations = append(h.violations, fmt.Sprintf(format, arguments...))
	}
}

// Acked records that a record was acknowledged.
func (h *History) Acked(partition int32, offset int64, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.acks++
	at := recordPosition{partition, offset}
	if old, ok := h.acked[at]; ok && old != value {
		h.violate("partition %d offset %d was acknowledged for %s and for %s", partition, offset, old, value)
	}
	h.acked[at], h.ackedAt[at] = value, time.Now()
}

// Read records a value from a reader that starts at offset 0 and must not skip anything.
func (h *History) Read(reader string, partition int32, offset int64, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reads++
	key := fmt.Sprint(reader, "/", partition)
	if want := h.next[key]; offset != want {
		h.violate("after %v, %s read offset %d of partition %d, wanted %d", time.Since(h.start), reader, offset, partition, want)
	}
	h.next[key] = offset + 1
	h.sawLocked(partition, offset, value)
}

// Truncated records that a reader was told that the log ends before its position.
func (h *History) Truncated(reader string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.violate("after %v, %s received: %v", time.Since(h.start), reader, err)
}

// Saw records a value from a reader that may start anywhere.
func (h *History) Saw(partition int32, offset int64, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reads++
	h.sawLocked(partition, offset, value)
}

func (h *History) sawLocked(partition int32, offset int64, value string) {
	at := recordPosition{partition, offset}
	if old, ok := h.seen[at]; ok && old != value {
		h.violate("partition %d offset %d was read as %s and as %s", partition, offset, old, value)
	}
	h.seen[at] = value
}

// Committed records that an offset commit was acknowledged.
func (h *History) Committed(group string, partition int32, offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := fmt.Sprint(group, "/", partition)
	h.committed[key] = max(h.committed[key], offset)
}

// Resumed records the offset at which a group continues.
func (h *History) Resumed(group string, partition int32, offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if key := fmt.Sprint(group, "/", partition); offset < h.committed[key] {
		h.violate("group %s resumed at offset %d of partition %d after committing %d", group, offset, partition, h.committed[key])
	}
}

// Appended records that a conditional append of one event was acknowledged.
func (h *History) Appended(stream string, version int64, id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.appends++
	key := fmt.Sprint(stream, "/", version)
	if old, ok := h.appended[key]; ok && old != id {
		h.violate("version %s was acknowledged for %s and for %s", key, old, id)
	}
	h.appended[key] = id
}

// Final is the content of the cluster after all faults have ended.
type Final struct {
	Partitions map[int32][]string     // values from offset 0 to the high watermark
	Streams    map[string][]string    // event IDs from version 0
	Keys       map[string][]KeyUpdate // what is left of each key in the compacted topic
	Transfers  map[string][]int       // the partitions that have each committed transfer
	Decisions  []client.TopicEvent    // all events of the tagged topic

	newest          time.Time // of the records in Partitions
	transferOffsets map[transferCopy]record.Offset
	queues          finalQueues
}

// Check compares the history with the final content and returns all violations.
func (h *History) Check(final Final) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkLogs(&final)
	h.checkQueues(&final.queues)
	sort.Strings(h.violations)
	return h.violations
}

// checkLogs checks everything but the queues. The caller holds mu, or is the only user.
//
// Values have the form "producer sequence". Each producer sends ascending sequence numbers to each partition,
// so a repeated value is a duplicate, and a lower one is out of order.
func (h *History) checkLogs(final *Final) {
	for at, value := range h.acked {
		values := final.Partitions[at.partition]
		switch {
		case at.offset >= int64(len(values)):
			h.violate("LOST: %s was acknowledged at %d/%d, the partition ends at %d", value, at.partition, at.offset, len(values))
		case values[at.offset] != value:
			h.violate("LOST: %s was acknowledged at %d/%d, which holds %s", value, at.partition, at.offset, values[at.offset])
		}
	}
	for at, value := range h.seen {
		if values := final.Partitions[at.partition]; at.offset >= int64(len(values)) || values[at.offset] != value {
			h.violate("%s was read at %d/%d and no longer exists", value, at.partition, at.offset)
		}
	}
	for partition, values := range final.Partitions {
		last := map[string]int{}
		for offset, value := range values {
			producer, sequence := parseValue(value)
			if before, ok := last[producer]; ok && sequence <= before {
				h.violate("producer %s: %d after %d at %d/%d", producer, sequence, before, partition, offset)
			}
			last[producer] = sequence
		}
	}
	for key, id := range h.appended {
		stream, version := splitStreamVersion(key)
		if ids := final.Streams[stream]; version >= len(ids) || ids[version] != id {
			h.violate("LOST: event %s was acknowledged as %s", id, key)
		}
	}
	for stream, ids := range final.Streams {
		seen := map[string]bool{}
		for _, id := range ids {
			if seen[id] {
				h.violate("stream %s holds event %s twice", stream, id)
			}
			seen[id] = true
		}
	}
	h.checkKeys(final.Keys)
	h.checkTransfers(final.Transfers)
	h.checkDecisions(final.Decisions)
}

// Counts returns the number of acknowledged records, reads and acknowledged conditional appends.
func (h *History) Counts() (acks, reads, appends int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.acks, h.reads, h.appends
}

func parseValue(value string) (producer string, sequence int) {
	if n, _ := fmt.Sscanf(value, "%s %d", &producer, &sequence); n != 2 {
		return value, -1
	}
	return producer, sequence
}

func splitStreamVersion(key string) (stream string, version int) {
	for i := len(key) - 1; i >= 0; i-- {
		if key[i] == '/' {
			_, _ = fmt.Sscan(key[i+1:], &version)
			return key[:i], version
		}
	}
	return key, -1
}
