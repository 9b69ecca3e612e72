package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/streams"
	"github.com/stela-db/stela/server/subscription"
)

// catchUpTimeout bounds the wait for records that another node has already.
const catchUpTimeout = time.Second

// A storedAt is the position of a record that was written.
type storedAt struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"` // -1 if it is unknown
}

// writeRecords writes the body as the value of one record, or each of its JSON Lines as a record.
func (s *Server) writeRecords(r *httpserver.Request) error {
	if strings.Contains(r.Header("Content-Type"), "vnd.kafka") {
		return newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
			"this is not Kafka's REST proxy: send one value as the body, or one record per line as %s", contentLines)
	}
	body, release, err := s.body(r)
	if err != nil {
		return err
	}
	defer release()
	quotaOf(r).add(len(body))
	topic, err := s.findTopic(r.Variable("topic"), false)
	if err != nil {
		return err
	}
	records, err := parseRecords(r, body)
	if err != nil {
		return badRequest("%v", err)
	}
	writes, err := s.planWrites(topic, records)
	if err = cmp.Or(err, s.config.Broker.CheckQuorum()); err != nil {
		return err
	}
	defer quotaOf(r).pause()()
	stored, failures := make([]*storedAt, len(records)), make([]error, len(writes))
	var wait sync.WaitGroup
	for i, w := range writes {
		wait.Go(func() { failures[i] = w.run(r.Context, s.config.Broker, stored) })
	}
	wait.Wait()
	return respondStored(r, stored, failures)
}

func parseRecords(r *httpserver.Request, body []byte) ([]newRecord, error) {
	if !isLines(r.Header("Content-Type")) {
		one, err := parseRecordQuery(r.HTTP.URI().QueryString())
		one.value = append([]byte{}, body...) // An empty body is an empty value, not a tombstone.
		return []newRecord{one}, err
	}
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return nil, fmt.Errorf("%w, since each line has its own key, partition and headers", err)
	}
	body, err := charset.Decode(body)
	if err != nil {
		return nil, err
	}
	var records []newRecord
	number := 0
	for line := range bytes.Lines(body) {
		if number++; len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		one, err := parseRecordLine(line)
		if err != nil {
			return nil, fmt.Errorf(`line %d: %w; a line is like {"key":"k","value":"v","headers":[{"name":"n","value":"v"}]}`, number, err)
		}
		if records = append(records, one); len(records) > maxPageRecords {
			return nil, fmt.Errorf("more than %d records; send them in several requests", maxPageRecords)
		}
	}
	return records, nil
}

// parseRecordQuery returns a record without its value.
func parseRecordQuery(text []byte) (r newRecord, err error) {
	query, err := url.ParseQuery(string(text))
	if err != nil {
		return r, fmt.Errorf("query: %w", err)
	}
	for _, header := range query["header"] {
		name, value, _ := strings.Cut(header, "=")
		r.headers = append(r.headers, record.Header{Key: []byte(name), Value: []byte(value)})
	}
	query["header"] = []string{""} // Unlike the others, it may be repeated.
	if err := checkParameters(query, []string{"key", "partition", "header"}); err != nil {
		return r, err
	}
	if query.Has("key") {
		r.key = []byte(query.Get("key"))
	}
	if query.Has("partition") {
		r.partition = new(int32)
		if json.Unmarshal([]byte(query.Get("partition")), r.partition) != nil {
			return r, fmt.Errorf("partition %q is not a number", truncate(query.Get("partition")))
		}
	}
	return r, nil
}

// A partitionWrite is the records of a request for one partition, as batches within its size limit.
type partitionWrite struct {
	partition *broker.Partition
	batches   []*record.Builder
	records   []int // their indexes in the request
}

// planWrites divides records among partitions. It rejects all of them if one cannot be written.
func (s *Server) planWrites(topic *meta.Topic, records []newRecord) ([]*partitionWrite, error) {
	var writes []*partitionWrite
	byNumber, now, alone := map[int32]*partitionWrite{}, s.config.Broker.Now(), record.NewBuilder()
	keyless := rand.Int32N(int32(len(topic.Partitions)))
	for i, r := range records {
		number, err := partitionFor(topic, &r, keyless)
		if err != nil {
			return nil, badRequest("record %d: %v", i+1, err)
		}
		w := byNumber[number]
		if w == nil {
			w = &partitionWrite{}
			if w.partition, err = s.config.Broker.PartitionOf(topic, number); err != nil {
				return nil, err
			}
			byNumber[number], writes = w, append(writes, w)
		}
		at, limit := cmp.Or(r.time, now).UnixMilli(), w.partition.MaxAppendBytes()
		if !w.partition.AcceptsTime(at, now) {
			return nil, fmt.Errorf("record %d: its time is too far from now for this topic; leave it out: %w", i+1, broker.ErrInvalidTimestamp)
		}
		alone.Reset()
		if alone.Add(at, r.key, r.value, r.headers); alone.Bytes() > limit {
			return nil, fmt.Errorf("record %d has %d bytes, limit %d: %w", i+1, alone.Bytes(), limit, broker.ErrMessageTooLarge)
		}
		// The batch header in alone.Bytes covers the longer offset and time of a later record.
		if len(w.batches) == 0 || w.batches[len(w.batches)-1].Bytes()+alone.Bytes() > limit {
			w.batches = append(w.batches, record.NewBuilder())
		}
		w.batches[len(w.batches)-1].Add(at, r.key, r.value, r.headers)
		w.records = append(w.records, i)
	}
	return writes, nil
}

// partitionFor hashes a key as Kafka's clients do.
func partitionFor(topic *meta.Topic, r *newRecord, keyless int32) (int32, error) {
	number := keyless
	if r.key != nil {
		number = streams.PartitionFor(r.key, len(topic.Partitions))
	}
	switch {
	case r.key == nil && topic.Options.Compact:
		return 0, errors.New("a compacted topic needs a key")
	case r.partition == nil, r.copied && r.key != nil:
		return number, nil
	case r.copied && *r.partition >= 0:
		return *r.partition % int32(len(topic.Partitions)), nil
	case *r.partition < 0 || int(*r.partition) >= len(topic.Partitions):
		return 0, fmt.Errorf("partition %d: the topic has 0 to %d", *r.partition, len(topic.Partitions)-1)
	case r.key != nil && topic.Options.EventStore && *r.partition != number:
		return 0, fmt.Errorf("this stream is in partition %d; leave the partition out", number)
	}
	return *r.partition, nil
}

// run appends the batches in order, and notes the positions of their records.
func (w *partitionWrite) run(ctx context.Context, b *broker.Broker, stored []*storedAt) error {
	left, next := w.records, record.Offset(0)
	for _, batch := range w.batches {
		first, err := b.Append(ctx, w.partition, batch)
		if err != nil {
			return err
		}
		for n, i := range left[:batch.Count()] {
			if stored[i] = (&storedAt{w.partition.Number(), -1}); first >= 0 {
				stored[i].Offset, next = int64(first)+int64(n), first+record.Offset(n)+1
			}
		}
		left = left[batch.Count():]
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
func respondStored(r *httpserver.Request, stored []*storedAt, failures []error) error {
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
		respondJSON(r, fasthttp.StatusCreated, fmt.Appendf(nil, `{"records":%s}`, positions))
		return nil
	case errors.Is(failure, broker.ErrTimedOut) || errors.Is(failure, broker.ErrNotEnoughReplicasAfterAppend):
		p = newProblem(fasthttp.StatusGatewayTimeout, "outcome-unknown", "the outcome is unknown; a retry may store records twice", "%v", cause)
		p.RetryAfter = 1
	case count > 0:
		p = newProblem(fasthttp.StatusConflict, "partly-stored", "only some records are stored",
			"%d of %d; those that have null in records are not stored: %v", count, len(stored), cause)
	default:
		return cause
	}
	p.Members = []httpserver.Member{{Name: "records", Value: positions}}
	return p
}
