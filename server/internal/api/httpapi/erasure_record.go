package httpapi

import (
	"errors"
	"fmt"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// eraseRecord starts the erasure of a record without a key, which belongs to no stream.
func (h *erasureHandler) eraseRecord(r *httpserver.Request) error {
	p, offset, err := h.recordPlace(r)
	if err != nil {
		return err
	}
	resume := quotaOf(r).pause()
	status, err := p.EraseRecord(r.Context, offset)
	resume()
	switch place := fmt.Sprintf("offset %d of partition %d", offset, p.Number()); {
	case errors.Is(err, broker.ErrNoRecord):
		err = newProblem(fasthttp.StatusNotFound, "no-record", "the record does not exist", "there is no record at %s; check the partition and the offset", place)
	case errors.Is(err, broker.ErrHasKey):
		err = newProblem(fasthttp.StatusConflict, "has-key", "the record belongs to a stream", "the record at %s has a key; erase the stream of that key instead", place)
	}
	h.audit.recordChange(r, access.Delete, topicOf(r), map[string]any{"partition": p.Number(), "offset": offset, "erase": true}, err)
	if err != nil {
		return err
	}
	r.HTTP.Response.Header.Set("Location", r.PublicPath()+"/erasure")
	return h.respondRecordStatus(r, fasthttp.StatusAccepted, &status, p, offset)
}

// recordStatus says whether an erased record has left all disks.
func (h *erasureHandler) recordStatus(r *httpserver.Request) error {
	p, offset, err := h.recordPlace(r)
	if err != nil {
		return err
	}
	resume := quotaOf(r).pause()
	status, err := p.RecordErasure(r.Context, offset)
	resume()
	if err != nil {
		return definite(err)
	}
	if status.Before == 0 {
		return newProblem(fasthttp.StatusNotFound, "no-erasure", "the record has no erasure",
			"the record at offset %d of partition %d was not erased by its position; start an erasure with DELETE", offset, p.Number())
	}
	return h.respondRecordStatus(r, fasthttp.StatusOK, &status, p, offset)
}

func (h *erasureHandler) respondRecordStatus(r *httpserver.Request, code int, status *erasure.Status, p *broker.Partition, offset record.Offset) error {
	status.Before = 0 // A record has no version.
	return h.respondStatus(r, code, status, func(*meta.Topic) ([]string, error) { return p.RecordRemainsIn(r.Context, offset) })
}

func (h *erasureHandler) recordPlace(r *httpserver.Request) (*broker.Partition, record.Offset, error) {
	number, offset, err := parsePlace(map[string]string{"partition": r.Variable("partition"), "offset": r.Variable("offset")})
	if err != nil {
		return nil, 0, badRequest("%v", err)
	}
	if err := noQuery(r); err != nil {
		return nil, 0, err
	}
	topic, err := findTopic(h.broker, r.Variable("topic"), true)
	switch {
	case err != nil:
		return nil, 0, err
	case !topic.Options.EventStore:
		return nil, 0, fmt.Errorf("topic %q: %w", topic.Name, apierr.ErrNotEventStore)
	case int(number) >= len(topic.Partitions):
		return nil, 0, badRequest("topic %s has no partition %d; its last one is %d", topic.Name, number, len(topic.Partitions)-1)
	}
	if err := h.history.checkPlace(r, topic, number, offset); err != nil {
		return nil, 0, err
	}
	p, err := h.broker.PartitionOf(topic, number)
	return p, offset, err
}
