package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A recordReadHandler reads and searches the records of any topic.
type recordReadHandler struct {
	broker  *broker.Broker
	history *histories
	scans   *scans
	cursors *cursorStore
}

func (h *recordReadHandler) addRoutes(routes *router) {
	routes.addThrottled("GET", topicPattern+"/records", "records_read", onTopic(access.Read), access.ConsumerByteRate, h.read)
}

const (
	contentLines = "application/jsonl"
	// recordsCursorKind starts the cursors of records.
	recordsCursorKind = "r."
	// maxWaitSeconds leaves time for the read itself within Config.RequestTimeout.
	maxWaitSeconds = 8
)

// A recordsRead is a request for the records of a topic.
type recordsRead struct {
	browse.Request
	query     map[string]string
	topic     browse.Topic
	search    browse.Search
	partition int32 // -1 for all
	wait      time.Duration
}

// read returns a page of any topic's records, or of those that a search finds.
func (h *recordReadHandler) read(r *httpserver.Request) error {
	topic, err := h.broker.AppliedRecords(r.Variable("topic"))
	if err != nil {
		return err
	}
	read, err := parseRecordsRead(r, topic)
	if err != nil {
		return badRequest("%v", err)
	}
	if read.From, err = h.startOf(r.Context, read); err != nil {
		return cursorProblem(definite(err))
	}
	if _, given := read.query["offset"]; given {
		if err := h.history.lineage().Check(h.history.of(r), topic.ID(), read.From.First, read.From.Offsets...); err != nil {
			return err
		}
	}
	if read.wait > 0 {
		resume := quotaOf(r).pause()
		read.await(r.Context)
		resume()
	}
	contentType := contentJSON
	if prefersToPage(r.Header("Accept"), isLines) {
		contentType = contentLines
	}
	return h.scans.respondDecoded(r, contentType, read.Limits, func(
		ctx context.Context, room *budget.Reservation, limits browse.Limits,
	) (scanResult, error) {
		read.Limits, read.search.Decoding = limits, limits.Decoding
		limits.Decoding.Topic = r.Variable("topic")
		read.Filter = read.search.Filter()
		revision, err := h.history.revisionOf(r.Variable("topic"))
		if err != nil {
			return scanResult{}, err
		}
		page, err := browse.Read(ctx, topic, read.Request)
		if err != nil {
			return scanResult{}, err
		}
		unsealed, err := read.unseal(ctx, &page)
		if err != nil {
			return scanResult{}, err
		}
		next := h.cursor(read, page.Next)
		r.SetHeader(cursorHeader, next)
		if page.Remaining > 0 {
			r.SetHeader("Link", "<"+r.PublicPath()+"?"+read.queryAfter(next)+`>; rel="next"`)
		}
		result := scanResult{scanned: page.ScannedBytes}
		if contentType == contentLines {
			r.SetHeader("Remaining", strconv.FormatInt(page.Remaining, 10))
			result.body, err = h.recordLines(room, r.Variable("topic"), page.Records)
		} else {
			result.body, err = encodeRecordsPage(room, &page, h.cursor(read, read.From), next, revision, unsealed, read.search)
		}
		return result, err
	})
}

// isLines reports whether a header names JSON Lines, by any of its usual media types.
func isLines(media string) bool {
	return slices.ContainsFunc(strings.FieldsFunc(strings.ToLower(media), func(c rune) bool { return strings.ContainsRune("/,; ", c) }), func(word string) bool {
		return slices.Contains([]string{"jsonl", "jsonlines", "json-lines", "ndjson"}, strings.TrimPrefix(word, "x-"))
	})
}

func parseRecordsRead(r *httpserver.Request, topic browse.Topic) (*recordsRead, error) {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "partition", "offset", "time", "zone", "after", "direction", "key", "header", "text", "field", "stream", "limit", "clip", "wait", "unseal")
	if err != nil {
		return nil, err
	}
	if err := expandStream(query, topic); err != nil {
		return nil, err
	}
	read := &recordsRead{query: query, topic: topic}
	read.search = browse.Search{Header: query["header"], Text: query["text"]}
	if key, ok := query["key"]; ok {
		read.search.Key = &key
	}
	if read.search.Field, err = browse.ParseField(query["field"]); err != nil {
		return nil, fmt.Errorf("field %q: %w", truncate(query["field"]), err)
	}
	if read.Backward, err = isBackward(query["direction"]); err != nil {
		return nil, err
	}
	if read.Limits, err = parsePageLimits(query); err != nil {
		return nil, err
	}
	partition, err := parseNumber(query, "partition", -1, 0, int64(topic.Partitions()-1))
	if err != nil {
		return nil, err
	}
	read.partition = int32(partition)
	read.wait, err = parseWait(query)
	starts := 0
	for _, name := range []string{"offset", "time", "after"} {
		if _, given := query[name]; given {
			starts++
		}
	}
	_, hasOffset := query["offset"]
	switch {
	case starts > 1:
		return nil, errors.New("offset, time and after exclude each other")
	case hasOffset && partition < 0 && topic.Partitions() > 1:
		return nil, fmt.Errorf("an offset needs a partition: add partition=0 to %d", topic.Partitions()-1)
	case query["unseal"] != "" && prefersToPage(r.Header("Accept"), isLines):
		return nil, errors.New("JSON Lines have no place for the result of unseal; accept application/json")
	case read.Backward && read.wait > 0:
		return nil, errors.New("only a forward read can wait")
	}
	return read, err
}

// expandStream replaces the parameter stream with its key and partition. An event has an offset but no
// partition, so this leads from an event to its record.
func expandStream(query map[string]string, topic browse.Topic) error {
	stream, given := query["stream"]
	if !given {
		return nil
	}
	if _, hasKey := query["key"]; hasKey || query["partition"] != "" {
		return errors.New("stream stands for a key and its partition; leave those two out")
	}
	delete(query, "stream")
	query["key"], query["partition"] = stream, strconv.Itoa(int(streams.PartitionFor([]byte(stream), topic.Partitions())))
	return nil
}

// startOf returns the position at which a read starts.
func (h *recordReadHandler) startOf(ctx context.Context, read *recordsRead) (browse.Position, error) {
	if _, given := read.query["time"]; given {
		when, err := parseLocalTime(read.query, "time", parse.Time)
		if err != nil {
			return browse.Position{}, badRequest("%v", err)
		}
		if read.Backward {
			when = when.Add(time.Millisecond) // The records of that very time come first in both directions.
		}
		return positionAt(ctx, read.topic, read.partition, when)
	}
	offset, err := parseNumber(read.query, "offset", -1, 0, math.MaxInt64-1)
	switch after := read.query["after"]; {
	case err != nil:
		return browse.Position{}, badRequest("%v", err)
	case offset >= 0 && read.Backward:
		offset++ // The record at the offset comes first in both directions.
	case after == subscription.AtEnd, after == "" && read.Backward:
		return browse.End(read.topic, read.partition)
	case after != "":
		from, err := h.parseCursor(read, after)
		if err == nil && read.Backward {
			err = read.catchUp(ctx, from)
		}
		return from, err
	}
	return browse.NewPosition(read.topic, read.partition, func(int32) (record.Offset, error) { return record.Offset(max(0, offset)), nil })
}

// positionAt returns the position of a time in one partition, or with -1 in all.
func positionAt(ctx context.Context, topic browse.Topic, partition int32, when time.Time) (browse.Position, error) {
	p, err := browse.End(topic, partition)
	if err != nil {
		return p, err
	}
	return p, cmp.Or(broker.LookUpEach(ctx, len(p.Offsets), func(ctx context.Context, i int) error {
		offset, err := topic.OffsetAt(ctx, p.First+int32(i), max(0, when.UnixMilli()))
		p.Offsets[i] = int64(offset)
		return err
	})...)
}

// cursor encodes a position after the partition that was asked for, so that a request for other
// partitions cannot misread it.
func (h *recordReadHandler) cursor(read *recordsRead, p browse.Position) string {
	numbers := append([]int64{int64(read.partition) + 1}, p.Offsets...)
	return h.cursors.shorten(recordsCursorKind + h.history.issue(subscription.FormatCursor(read.topic.ID(), numbers)))
}

func (h *recordReadHandler) parseCursor(read *recordsRead, cursor string) (browse.Position, error) {
	cursor, err := h.cursors.expand(cursor, recordsCursorKind)
	if err != nil {
		return browse.Position{}, err
	}
	cursor, id := history.Cut(cursor)
	numbers, err := subscription.DecodeCursor(read.topic.ID(), cursor)
	if err != nil {
		return browse.Position{}, err
	}
	// Partitions that were added since the cursor was made start at 0.
	p, _ := browse.NewPosition(read.topic, read.partition, func(int32) (record.Offset, error) { return 0, nil })
	if len(numbers) == 0 || numbers[0] != int64(read.partition)+1 || len(numbers)-1 > len(p.Offsets) {
		return p, fmt.Errorf("%w: it was made for other partitions; keep the parameter partition as it was", subscription.ErrInvalidCursor)
	}
	copy(p.Offsets, numbers[1:])
	return p, h.history.lineage().Check(id, read.topic.ID(), p.First, p.Offsets...)
}

// catchUp waits until the node has the records before a position that may come from another node. A
// backward read would skip them.
func (read *recordsRead) catchUp(ctx context.Context, to browse.Position) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for i, offset := range to.Offsets {
		if err := subscription.AwaitOffset(ctx, read.topic, to.First+int32(i), record.Offset(offset)); err != nil {
			return err
		}
	}
	return nil
}

// await waits until the node has a record after the read's position, or the time is up.
func (read *recordsRead) await(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, read.wait)
	defer cancel()
	for ctx.Err() == nil {
		var ends []subscription.End
		for i, offset := range read.From.Offsets {
			partition := read.From.First + int32(i)
			start, end, err := read.topic.Offsets(partition)
			if err != nil || end > max(start, record.Offset(offset)) {
				return // The read reports an error.
			}
			ends = append(ends, subscription.End{Partition: partition, Offset: end})
		}
		read.topic.Await(ctx, ends)
	}
}

// queryAfter returns the query of the same read from a cursor on.
func (read *recordsRead) queryAfter(cursor string) string {
	values := url.Values{"after": {cursor}}
	for name, value := range read.query {
		if name != "offset" && name != "time" && name != "after" {
			values.Set(name, value)
		}
	}
	return values.Encode()
}

func encodeRecordsPage(
	room *budget.Reservation, page *browse.Page, start, next, revision, unsealed string, search browse.Search,
) ([]byte, error) {
	b := []byte(`{"records":[`)
	for i := range page.Records {
		if i > 0 {
			b = append(b, ',')
		}
		if err := reserveRecord(room, len(b), &page.Records[i]); err != nil {
			return nil, err
		}
		b = appendRecord(b, &page.Records[i])
	}
	b = appendMember(appendMember(append(b, ']'), "start", start), "next", next)
	b = appendMember(b, "revision", revision)
	if unsealed != "" {
		b = appendMember(b, "unsealed", unsealed)
	}
	if page.Undecoded > 0 {
		b = fmt.Appendf(appendMember(b, "undecoded", search.Decoding.Undecoded), `,"undecodedRecords":%d`, page.Undecoded)
	}
	if hint := search.Field.Hint(); hint != "" {
		b = appendMember(b, "hint", hint)
	}
	return fmt.Appendf(b, `,"scanned":%d,"remaining":%d}`+"\n", page.Scanned, page.Remaining), nil
}

// recordLines returns a download, in which the markers of truncations say what an upload has to repeat.
func (h *recordReadHandler) recordLines(room *budget.Reservation, topic string, records []browse.Record) (b []byte, _ error) {
	for i := range records {
		r, line := &records[i], lineOf(&records[i].Event)
		if err := reserveRecord(room, len(b), r); err != nil {
			return nil, err
		}
		if _, ok := line.Marker(); ok && !r.Clipped {
			p, err := h.broker.Partition(topic, r.Partition)
			if err != nil {
				return nil, err
			}
			if p.Topic().Options.EventStore {
				version, start, err := p.PlaceInStream(r.Key, r.Offset)
				if err != nil {
					return nil, err
				}
				line.SetEffect(version, start.Start, start.Erased)
				b = append(line.Append(b), '\n')
				continue
			}
		}
		b = append(appendRecord(b, r), '\n')
	}
	return b, nil
}
