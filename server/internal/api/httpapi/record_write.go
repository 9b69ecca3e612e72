package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A recordWriteHandler writes records to any topic. They may be the copies that a download has made.
type recordWriteHandler struct {
	broker *broker.Broker
	store  *streamStore
	queues *queue.Service
	guard  *guard
	audit  *auditor
}

func (h *recordWriteHandler) addRoutes(routes *router) {
	routes.addThrottled("POST", topicPattern+"/records", "records_write", onTopic(access.Write), access.ProducerByteRate, h.write)
}

// catchUpTimeout bounds the wait for records that another node has already.
const catchUpTimeout = time.Second

// A storedAt is the position of a record that was written.
type storedAt struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"` // -1 if it is unknown
}

// write writes the body as the value of one record, or each of its JSON Lines as a record.
func (h *recordWriteHandler) write(r *httpserver.Request) error {
	if strings.Contains(r.Header("Content-Type"), "vnd.kafka") {
		return newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
			"this is not Kafka's REST proxy: send one value as the body, or one record per line as %s", contentLines)
	}
	if err := rejectConditions(r, "append to /streams/{key} instead"); err != nil {
		return err
	}
	body, err := bodyOf(r)
	if err != nil {
		return err
	}
	quotaOf(r).add(len(body))
	topic, err := findTopic(h.broker, r.Variable("topic"), false)
	if err != nil {
		return err
	}
	records, err := parseRecords(r, body, h.broker.Now().UTC())
	if err != nil {
		return badRequest("%v", err)
	}
	u, err := newUpload(topic, records)
	if err = cmp.Or(err, h.broker.CheckQuorum(), h.checkDelay(r, topic, records)); err != nil {
		return err
	}
	defer quotaOf(r).pause()()
	if topic.Options.EventStore && slices.ContainsFunc(records, (*recordline.Record).IsCopy) {
		return respondStored(r, u, h.copyEvents(r, u))
	}
	return respondStored(r, u, h.withDelayNotes(r, topic, h.writeMissing(r.Context, u, nil)))
}

// An upload is the records of one request. Its lists have one element for each record.
type upload struct {
	topic      *meta.Topic
	records    []*recordline.Record
	partitions []int32
	order      []int       // the indexes, in the order of writing
	stored     []*storedAt // nil until the record is known to be stored
	written    atomic.Bool // This request has stored some.
}

// leftOut is the position of a record that must not be stored.
var leftOut = &storedAt{-1, -1}

func newUpload(topic *meta.Topic, records []*recordline.Record) (u *upload, err error) {
	u = &upload{topic: topic, records: records, partitions: make([]int32, len(records)), stored: make([]*storedAt, len(records))}
	keyless := rand.Int32N(int32(len(topic.Partitions)))
	for i, r := range records {
		if r.IsAborted() {
			u.stored[i] = leftOut
		} else if u.partitions[i], err = partitionFor(topic, r, keyless); err != nil {
			return nil, badRequest("record %d: %v", i+1, err)
		}
	}
	var unclear []string
	if u.order, unclear = imports.Order(records); len(unclear) > 0 && (topic.Options.EventStore || topic.Options.Compact) {
		return nil, badRequest("key %q is in several partitions of the source, and its times give no clear order; sort its lines, and remove their partitions", truncate(slices.Min(unclear)))
	}
	return u, nil
}

// noteMovedKeys returns a member for the response if copies have changed their partition, because the
// tombstones of the source's producers could then miss them. An event store rejects such a producer.
func (u *upload) noteMovedKeys() string {
	for i, r := range u.records {
		if r.IsCopy() && r.Key != nil && r.Partition >= 0 && r.Partition != u.partitions[i] && !r.IsAborted() && !u.topic.Options.EventStore {
			return `,"note":"keys have moved to other partitions than in the source, so give kcat and librdkafka ` +
				`partitioner=murmur2_random, or keep the partitions with 'stela topic import'"`
		}
	}
	return ""
}

// writeMissing writes the records that are not stored yet, and returns the outcome of each partition. The
// partitions in seen get them as copies with that condition.
func (h *recordWriteHandler) writeMissing(ctx context.Context, u *upload, seen map[int32]record.Offset) []error {
	writes, err := h.planWrites(u)
	if err != nil {
		return []error{err}
	}
	failures := make([]error, len(writes))
	isNew := func(i int) bool { return !u.records[i].IsCopy() }
	var wait sync.WaitGroup
	for i, w := range writes {
		if offset, ok := seen[w.partition.Number()]; ok {
			w.seen = &offset
		}
		w.areCopies = !u.topic.Options.EventStore && !slices.ContainsFunc(w.records, isNew)
		wait.Go(func() { failures[i] = w.run(ctx, h.broker, u) })
	}
	wait.Wait()
	return failures
}

func parseRecords(r *httpserver.Request, body []byte, now time.Time) (records []*recordline.Record, err error) {
	if !isLines(r.Header("Content-Type")) {
		one, err := parseRecordQuery(r.HTTP.URI().QueryString())
		one.Value = append([]byte{}, body...) // An empty body is an empty value, not a tombstone.
		return []*recordline.Record{&one}, err
	}
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return nil, fmt.Errorf("%w, since each line has its own key, partition and headers", err)
	}
	if err := charset.Check(body); err != nil {
		return nil, err
	}
	reader := recordline.Reader{Now: now, MaxHeaderBytes: 2*len(body) + 1<<20}
	err = reader.Read(bytes.NewReader(body), func(one *recordline.Record) error {
		if records = append(records, one); len(records) > maxPageRecords {
			return fmt.Errorf("more than %d records; use 'stela topic import', or send them in several requests", maxPageRecords)
		}
		return nil
	})
	return records, err
}

// parseRecordQuery returns a record without its value.
func parseRecordQuery(text []byte) (r recordline.Record, err error) {
	r = recordline.Record{Partition: -1, Offset: -1, Untimed: true}
	query, err := url.ParseQuery(string(text))
	if err != nil {
		return r, fmt.Errorf("query: %w", err)
	}
	for _, header := range query["header"] {
		name, value, _ := strings.Cut(header, "=")
		r.Headers = append(r.Headers, record.Header{Key: []byte(name), Value: []byte(value)})
	}
	query["header"] = []string{""} // Unlike the others, it may be repeated.
	if err := checkParameters(query, []string{"key", "partition", "header"}); err != nil {
		return r, err
	}
	if query.Has("key") {
		r.Key = []byte(query.Get("key"))
	}
	if query.Has("partition") {
		if json.Unmarshal([]byte(query.Get("partition")), &r.Partition) != nil || r.Partition < 0 {
			return r, fmt.Errorf("partition %q is not a number of 0 or more", truncate(query.Get("partition")))
		}
	}
	return r, nil
}

// A partitionWrite is the records of a request for one partition, as batches within its size limit.
type partitionWrite struct {
	partition *broker.Partition
	batches   []*record.Builder
	records   []int          // their indexes in the request
	seen      *record.Offset // the condition of the next batch if they are copies, or nil
	areCopies bool           // They are downloaded lines without such a condition, so their delays are not new.
}

// planWrites divides records among partitions. It rejects all of them if one cannot be written.
func (h *recordWriteHandler) planWrites(u *upload) (writes []*partitionWrite, err error) {
	byNumber, now, alone := map[int32]*partitionWrite{}, h.broker.Now(), record.NewBuilder()
	for _, i := range u.order {
		if u.stored[i] != nil {
			continue
		}
		r, number := u.records[i], u.partitions[i]
		w := byNumber[number]
		if w == nil {
			w = &partitionWrite{}
			if w.partition, err = h.broker.PartitionOf(u.topic, number); err != nil {
				return nil, err
			}
			byNumber[number], writes = w, append(writes, w)
		}
		at, limit := r.Timestamp, w.partition.MaxAppendBytes()
		if r.Untimed {
			at = now.UnixMilli()
		}
		if !w.partition.AcceptsTime(at, now) {
			return nil, fmt.Errorf("record %d: its time is too far from now for this topic; leave it out: %w", i+1, apierr.ErrInvalidTimestamp)
		}
		alone.Reset()
		if alone.Add(at, r.Key, r.Value, r.Headers); alone.Bytes() > limit {
			return nil, fmt.Errorf("record %d has %d bytes, limit %d: %w", i+1, alone.Bytes(), limit, apierr.ErrMessageTooLarge)
		}
		// The batch header in alone.Bytes covers the longer offset and time of a later record.
		if len(w.batches) == 0 || w.batches[len(w.batches)-1].Bytes()+alone.Bytes() > limit {
			w.batches = append(w.batches, record.NewBuilder())
		}
		w.batches[len(w.batches)-1].Add(at, r.Key, r.Value, r.Headers)
		w.records = append(w.records, i)
	}
	return writes, nil
}

// partitionFor hashes a key as Kafka's clients do.
func partitionFor(topic *meta.Topic, r *recordline.Record, keyless int32) (int32, error) {
	number := keyless
	if r.Key != nil {
		number = streams.PartitionFor(r.Key, len(topic.Partitions))
	}
	switch {
	case r.Key == nil && topic.Options.Compact:
		return 0, errors.New("a compacted topic needs a key")
	case r.Partition < 0, r.IsCopy() && r.Key != nil:
		return number, nil
	case r.IsCopy():
		return r.Partition % int32(len(topic.Partitions)), nil
	case int(r.Partition) >= len(topic.Partitions):
		return 0, fmt.Errorf("partition %d: the topic has 0 to %d", r.Partition, len(topic.Partitions)-1)
	case r.Key != nil && topic.Options.EventStore && r.Partition != number:
		return 0, fmt.Errorf("this stream is in partition %d; leave the partition out", number)
	}
	return r.Partition, nil
}

// run appends the batches in order, and notes the positions of their records.
func (w *partitionWrite) run(ctx context.Context, b *broker.Broker, u *upload) error {
	stored, left, next := u.stored, w.records, record.Offset(0)
	for _, batch := range w.batches {
		batch.Copy = w.seen
		if w.areCopies {
			batch.Copy = new(record.Anywhere)
		}
		first, err := b.Append(ctx, w.partition, batch)
		if err != nil {
			return err
		}
		for n, i := range left[:batch.Count()] {
			if stored[i] = (&storedAt{w.partition.Number(), -1}); first >= 0 {
				stored[i].Offset, next = int64(first)+int64(n), first+record.Offset(n)+1
			}
		}
		u.written.Store(true)
		if left = left[batch.Count():]; w.seen != nil {
			w.seen = &next
		}
	}
	// A client that reads from this node next expects its records there. They are stored in any case.
	if topic, err := b.AppliedRecords(w.partition.Topic().Name); err == nil && topic.ID() == w.partition.Topic().ID {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		_ = subscription.AwaitOffset(ctx, topic, w.partition.Number(), next)
	}
	return nil
}

// respondStored reports where the records are. The partitions are independent, so some may have failed.
func respondStored(r *httpserver.Request, u *upload, failures []error) error {
	stored := u.stored
	positions, err := json.Marshal(stored)
	if err != nil {
		return errors.Join(errInternal, err)
	}
	failure, count := errors.Join(failures...), 0
	for _, at := range stored {
		if at != nil {
			count++
		}
	}
	var p *problem
	switch cause := cmp.Or(failures...); {
	case failure == nil:
		respondJSON(r, fasthttp.StatusCreated, fmt.Appendf(nil, `{"records":%s%s}`, positions, u.noteMovedKeys()))
		return nil
	case errors.Is(failure, apierr.ErrTimedOut) || errors.Is(failure, apierr.ErrNotEnoughReplicasAfterAppend):
		p = newProblem(fasthttp.StatusGatewayTimeout, "outcome-unknown", "the outcome is unknown; a retry may store records twice", "%v", cause)
		p.RetryAfter = 1
	case u.written.Load():
		p = newProblem(fasthttp.StatusConflict, "partly-stored", "only some records are stored",
			"%d of %d; those that have null in records are not stored: %v", count, len(stored), cause)
	default:
		return cause
	}
	p.Members = []httpserver.Member{{Name: "records", Value: positions}}
	return p
}
