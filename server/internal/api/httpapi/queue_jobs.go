package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A list of messages is for finding one, so it has only their beginnings.
const maxListedBytes, maxListedErrorBytes, maxListedMessages = 200, 1024, 100

// parsePlace parses the parameters partition and offset, which default to 0.
func parsePlace(values map[string]string) (int32, record.Offset, error) {
	partition, badPartition := parseNumber(values, "partition", 0, 0, math.MaxInt32)
	offset, badOffset := parseNumber(values, "offset", 0, 0, math.MaxInt64>>1)
	return int32(partition), record.Offset(offset), cmp.Or(badPartition, badOffset)
}

// queuePlace returns the partition and the offset that a request names in a queue's topic.
func (s *Server) queuePlace(r *httpserver.Request, values map[string]string) (*broker.Partition, record.Offset, error) {
	topic, err := s.queueTopic(r)
	if err != nil {
		return nil, 0, err
	}
	number, offset, err := parsePlace(values)
	if err != nil {
		return nil, 0, badRequest("%v", err)
	}
	if int(number) >= len(topic.Partitions) {
		return nil, 0, badRequest("topic %s has no partition %d; its last one is %d", topic.Name, number, len(topic.Partitions)-1)
	}
	p, err := s.config.Broker.PartitionOf(topic, number)
	return p, offset, err
}

// checkPlace returns an error if the client knows an offset from before a restore, after which it may
// belong to another message. The topic may be nil.
func (s *Server) checkPlace(r *httpserver.Request, topic *meta.Topic, partition int32, offset record.Offset) error {
	if topic == nil {
		return nil
	}
	return s.lineage().Check(s.historyOf(r), topic.ID, partition, int64(offset)+1)
}

// listMessages lists unsettled messages, or the dead letters that wait for a redrive.
func (s *Server) listMessages(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "partition", "offset", "limit")
	limit, badLimit := parseNumber(query, "limit", maxListedMessages, 1, maxListedMessages)
	if err = cmp.Or(err, badLimit); err != nil {
		return badRequest("%v", err)
	}
	p, offset, err := s.queuePlace(r, query)
	if err != nil {
		return err
	}
	var messages []listedMessage
	limits := browse.Limits{Clip: maxListedBytes}
	err = s.config.Queues.List(r.Context, r.Variable("group"), p, offset, int(limit), func(job queue.Job) {
		m := listedMessage{limits.CopyOf(job.Event), appendJob(nil, job), browse.NamesSchema(job.Event)}
		m.Clipped, m.Headers = m.Clipped || len(m.Headers) > 0, nil
		quotaOf(r).add(m.Bytes)
		messages = append(messages, m)
	})
	if err != nil {
		return definite(err)
	}
	if s.config.Schemas == nil || !slices.ContainsFunc(messages, func(m listedMessage) bool { return m.namesSchema }) {
		respondJSON(r, fasthttp.StatusOK, encodeListed(messages))
		return nil
	}
	// The records are read again for decoding. A list therefore holds no turn while it waits for the
	// partitions' leaders, and no whole record while it waits for a turn.
	return definite(s.respondWithDecodedScan(r, contentJSON, limits, func(ctx context.Context, limits browse.Limits) (scanResult, error) {
		err := s.decodeListed(ctx, p.Topic(), messages, limits)
		return scanResult{body: append(encodeListed(messages), '\n')}, err
	}))
}

// A listedMessage is the beginning of a record, and its state in a queue.
type listedMessage struct {
	browse.Record
	job         []byte // from appendJob
	namesSchema bool
}

// decodeListed adds the decodings to messages. One that retention has removed meanwhile gets none.
func (s *Server) decodeListed(ctx context.Context, topic *meta.Topic, messages []listedMessage, limits browse.Limits) error {
	limits.Decoding.Topic = topic.Name
	for len(messages) > 0 {
		// Neighbours usually share a batch, so one scan reads them all.
		first, n := messages[0], 1
		for n < len(messages) && messages[n].Partition == first.Partition && messages[n].Offset == first.Offset+record.Offset(n) {
			n++
		}
		p, err := s.config.Broker.PartitionOf(topic, first.Partition)
		if err != nil {
			return err
		}
		err = p.Scan(ctx, first.Offset, first.Offset+record.Offset(n), func(e *subscription.Event) bool {
			m, decoded := &messages[e.Offset-first.Offset], limits.CopyOf(e)
			m.KeyDecoded, m.ValueDecoded, m.Clipped = decoded.KeyDecoded, decoded.ValueDecoded, m.Clipped || decoded.Clipped
			return true
		})
		if err != nil {
			return err
		}
		messages = messages[n:]
	}
	return nil
}

func encodeListed(messages []listedMessage) []byte {
	b := []byte(`{"messages":[`)
	for i := range messages {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendRecord(b, &messages[i].Record)
		b = append(b[:len(b)-1], messages[i].job...)
	}
	return append(b, "]}"...)
}

// appendJob appends the members that the schema ListedMessages adds to a record, and closes the object.
func appendJob(b []byte, job queue.Job) []byte {
	b = appendMember(b, "state", string(job.Stage))
	if due := time.UnixMilli(job.Due).UTC(); job.Due > 0 && due.Year() <= 9999 {
		b = appendMember(b, "due", due.Format(timeLayout))
	}
	if job.Error != nil {
		b = appendMember(b, "error", strings.ToValidUTF8(string(job.Error[:min(len(job.Error), maxListedErrorBytes)]), "\ufffd"))
	}
	return append(strconv.AppendInt(append(b, `,"failures":`...), int64(job.Failures), 10), '}')
}

// cancelMessage needs what receiving and accepting the message would need.
func (s *Server) cancelMessage(r *httpserver.Request) error {
	p, offset, err := s.queuePlace(r, map[string]string{"partition": r.Variable("partition"), "offset": r.Variable("offset")})
	if err = cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	if err := s.checkPlace(r, p.Topic(), p.Number(), offset); err != nil {
		return err
	}
	err = s.config.Queues.Cancel(r.Context, r.Variable("group"), p, offset)
	if err == nil || errors.Is(err, apierr.ErrTimedOut) {
		s.recordChange(r, access.Read, groupOf(r), map[string]any{"topic": p.Topic().Name, "cancelled": fmt.Sprintf("%d/%d", p.Number(), offset)}, err)
	}
	if err != nil {
		return changeProblem(err)
	}
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}
