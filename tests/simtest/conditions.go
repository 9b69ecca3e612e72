package simtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	taggedTopic = "decisions"
	// Two rivals decide about one of sharedTags tags at the same moment. A third writer uses the same
	// types and streams, but has ownTag to itself.
	sharedTags = 4
	ownTag     = "own"
)

// A verdict is the response to a decision.
type verdict struct {
	tag      string
	after    int64 // the position of its condition
	offset   int64 // of the decision or, if it was rejected, of the event that the response blamed
	rejected bool
}

func decisionsAbout(tag string) client.Query {
	return client.Query{{Types: []string{"decided"}, Tags: []string{"common", tag}}}
}

// decide appends decisions with conditions, from three writers that each prefer another node.
func (w *Workload) decide(ctx context.Context) {
	random := w.random()
	var clients []*client.Client
	for i := range w.httpAddresses {
		clients = append(clients, w.newClient(slices.Concat(w.httpAddresses[i:], w.httpAddresses[:i])...))
		defer clients[i].Close()
	}
	for round := 0; w.idle(ctx, random, 2*time.Second) == nil; round++ {
		shared := fmt.Sprint("shared", random.IntN(sharedTags))
		var writers sync.WaitGroup
		for i, tag := range []string{ownTag, shared, shared} {
			blind := tag != ownTag && random.IntN(8) == 0
			writers.Go(func() { w.decideOnce(ctx, clients[(round+i)%len(clients)], fmt.Sprint(round, "-", i), tag, blind) }) // ends with ctx
		}
		writers.Wait()
	}
}

// decideOnce reads the newest decision about a tag, and appends the next one together with an event
// in a second stream. A blind writer claims that there is no decision yet.
func (w *Workload) decideOnce(ctx context.Context, c *client.Client, id, tag string, blind bool) {
	condition := &client.Condition{FailIfEventsMatch: decisionsAbout(tag)}
	err := retryCall(ctx, func(ctx context.Context) error {
		page, _, err := c.ReadEvents(ctx, taggedTopic, client.EventsRequest{Filter: client.EventFilter{Query: decisionsAbout(tag)}, Backward: true, Limit: 1})
		if len(page.Events) > 0 && !blind {
			condition.AfterPosition = page.Events[0].Offset + 1
		}
		return err
	})
	if err != nil {
		return
	}
	decision := client.Event{
		ID: id, Type: "decided", Source: "/sim", Data: fmt.Append(nil, condition.AfterPosition),
		Extensions: []client.Attribute{{Name: "tags", Value: tag + ",common"}},
	}
	note := decision
	note.ID, note.Type = id+"-note", "noted"
	request := client.TopicAppend{Events: []client.TopicEvent{{Key: "decisions", Event: decision}, {Key: "notes", Event: note}}, Condition: condition}
	_ = retryCall(ctx, func(ctx context.Context) error { // The outcome stays unknown only if ctx ends.
		result, err := c.Append(ctx, taggedTopic, request)
		conflict, rejected := errors.AsType[*client.ConditionError](err)
		if rejected {
			result.FirstOffset, err = conflict.Position-1, nil
		}
		if err == nil {
			w.history.decided(id, verdict{tag, condition.AfterPosition, result.FirstOffset, rejected})
		}
		return err
	})
}

// retryCall is retry with a time limit for each attempt.
func retryCall(ctx context.Context, call func(context.Context) error) error {
	return retry(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return call(ctx)
	})
}

func (h *History) decided(id string, v verdict) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.decisions[id] = v; !v.rejected {
		h.appends++
	} else if v.tag == ownTag {
		h.violate("decision %s conflicted with unrelated writers", id)
	}
}

// readDecisions reads the tagged topic without the index, and checks that every node's index agrees.
func (w *Workload) readDecisions(ctx context.Context, final *Final) error {
	for _, address := range w.httpAddresses {
		c := w.newClient(address)
		defer c.Close()
		all, err := c.ReadQuery(ctx, taggedTopic, nil)
		if err != nil {
			return fmt.Errorf("read the decisions: %w", err)
		}
		indexed, err := c.ReadQuery(ctx, taggedTopic, decisionsAbout("common"))
		if err != nil {
			return fmt.Errorf("query the decisions: %w", err)
		}
		// The last append may have been under way, so only the events of the first read count.
		found := slices.DeleteFunc(indexed.Events, func(e client.TopicEvent) bool { return e.Offset >= all.Position })
		if len(found) == 0 || 2*len(found) != len(all.Events) {
			return fmt.Errorf("the index of %s finds %d decisions among %d events", address, len(found), len(all.Events))
		}
		final.Decisions = all.Events
	}
	return nil
}

// checkDecisions evaluates the condition of each stored decision again. The caller holds mu.
func (h *History) checkDecisions(events []client.TopicEvent) {
	newest, stored, tagAt := map[string]int64{}, map[string]int64{}, map[int64]string{}
	for pair := range slices.Chunk(events, 2) {
		e := &pair[0]
		if _, twice := stored[e.ID]; twice || pair[len(pair)-1].ID != e.ID+"-note" {
			h.violate("decision %s is stored twice, or without its second event", e.ID)
		}
		tag := e.Tags()[0]
		if string(e.Data) != fmt.Sprint(newest[tag]) {
			h.violate("decision %s knew position %s and was committed after a conflicting one at %d", e.ID, e.Data, newest[tag])
		}
		newest[tag], stored[e.ID], tagAt[e.Offset] = e.Offset+1, e.Offset, tag
	}
	for id, v := range h.decisions {
		switch offset, ok := stored[id]; {
		case v.rejected && ok:
			h.violate("decision %s was rejected and is stored", id)
		case v.rejected && (tagAt[v.offset] != v.tag || v.offset < v.after):
			h.violate("decision %s conflicted with the unrelated event at offset %d", id, v.offset)
		case !v.rejected && (!ok || offset != v.offset):
			h.violate("LOST: decision %s was acknowledged at offset %d", id, v.offset)
		}
	}
}
