package httpapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/security/access"
)

// maxCopyAttempts bounds how often an upload starts over because its streams have got other events.
const maxCopyAttempts = 5

// copyEvents writes an upload with copies to an event store. The leader recognizes only a stream's newest
// events, so this node searches the whole streams first, and the leader checks that they have not grown since.
func (h *recordWriteHandler) copyEvents(r *httpserver.Request, u *upload) []error {
	repeats := u.findRepeats()
	defer func() {
		for i, first := range repeats {
			u.stored[i] = u.stored[first]
		}
	}()
	if slices.ContainsFunc(u.records, (*recordline.Record).Truncates) {
		if err := h.guard.checkClient(r, access.Delete, access.Resource{Type: access.Topic, Name: u.topic.Name}); err != nil {
			return []error{fmt.Errorf("the upload truncates streams: %w", err)}
		}
	}
	for attempt := 1; ; attempt++ {
		seen, err := h.findCopies(r.Context, u)
		if err != nil {
			return []error{definite(err)}
		}
		if slices.ContainsFunc(u.records, func(r *recordline.Record) bool { return !r.IsCopy() }) {
			seen = nil // New events need the leader's usual checks.
		}
		failures := h.writeMissing(r.Context, u, seen)
		if errors.Join(failures...) == nil {
			return []error{h.repeatTruncations(r, u)}
		}
		isOther := func(err error) bool { return err != nil && !errors.Is(err, apierr.ErrVersionConflict) }
		if seen == nil || attempt == maxCopyAttempts || slices.ContainsFunc(failures, isOther) {
			return failures
		}
	}
}

// findRepeats leaves out the lines that the upload has twice, as overlapping downloads do, and returns
// the index of the first one for each. It also completes the markers.
func (u *upload) findRepeats() map[int]int {
	type line struct {
		partition int32
		offset    int64
		digest    recordline.Digest
	}
	firsts, repeats, events := map[line]int{}, map[int]int{}, map[string]int64{}
	for _, i := range u.order {
		r := u.records[i]
		if !r.IsCopy() || u.stored[i] != nil {
			continue
		}
		this := line{r.Partition, r.Offset, r.Digest()}
		if first, ok := firsts[this]; ok {
			repeats[i], u.stored[i] = first, leftOut
		} else if firsts[this] = i; r.Key != nil {
			r.AssumeEffect(events[string(r.Key)])
			events[string(r.Key)]++
		}
	}
	return repeats
}

// findCopies notes the positions of the copies that the topic has. It returns up to where it has searched
// each partition.
func (h *recordWriteHandler) findCopies(ctx context.Context, u *upload) (map[int32]record.Offset, error) {
	topic, err := h.store.appliedTopic(u.topic.Name)
	if err != nil {
		return nil, err
	}
	if topic.ID() != u.topic.ID {
		return nil, fmt.Errorf("topic %q: %w", u.topic.Name, apierr.ErrUnknownTopicOrPartition)
	}
	members, seen := map[int32][]int{}, map[int32]record.Offset{}
	for _, i := range u.order {
		if number := u.partitions[i]; u.stored[i] != leftOut {
			members[number] = append(members[number], i)
		}
	}
	for number, indexes := range members {
		search := copySearch{upload: u, replica: topic, partition: number, indexes: indexes}
		if search.end, err = h.broker.Streams().PartitionEnd(ctx, u.topic, number); err != nil {
			return nil, err
		}
		if err := search.run(ctx); err != nil {
			return nil, err
		}
		seen[number] = search.end
	}
	return seen, nil
}

// repeatTruncations truncates the streams of the markers, which are stored. That includes those of an earlier
// upload, which may have ended before this step.
func (h *recordWriteHandler) repeatTruncations(r *httpserver.Request, u *upload) error {
	for i, line := range u.records {
		if line.Truncates() && u.stored[i] != leftOut {
			if err := h.repeatTruncation(r, u, line, u.stored[i]); err != nil {
				return fmt.Errorf("stream %q is not truncated yet; repeat the upload: %w", truncate(string(line.Key)), err)
			}
		}
	}
	return nil
}

func (h *recordWriteHandler) repeatTruncation(r *httpserver.Request, u *upload, line *recordline.Record, at *storedAt) error {
	p, err := h.broker.PartitionOf(u.topic, at.Partition)
	if err != nil {
		return err
	}
	version, start, err := p.PlaceInStream(line.Key, record.Offset(at.Offset))
	if err != nil {
		return err
	}
	request := &eventstore.TruncateRequest{
		Topic: u.topic.Name, Key: line.Key, Before: line.Before(), Erase: line.Effect == recordline.Erases, Expected: streams.ExpectAny, Announced: true,
	}
	if start.Start >= request.Before && (!request.Erase || start.Erased >= request.Before) {
		return nil
	}
	if err := line.CheckVersion(version); err != nil {
		return badRequest("%v", err)
	}
	_, err = h.store.truncate(r.Context, request)
	details := map[string]any{"stream": string(line.Key), "before": fmt.Sprint(request.Before), "erase": request.Erase}
	h.audit.recordChange(r, access.Delete, access.Resource{Type: access.Topic, Name: u.topic.Name}, details, err)
	return err
}
