package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
)

// The ways to append that compareAppends measures.
const (
	wayBatched = "version, Kafka protocol"
	wayPlain   = "version"
	wayRecent  = "tag with after"
	wayUnique  = "unique tag"
)

// Each event has a tag that it shares with others, and one of its own.
func sharedTag(number int) string { return "course:" + strconv.Itoa(number) }
func uniqueTag(id string) string  { return "student:" + id }

// A conditionLoad appends the same kind of events in each of the ways. Each writer has streams and
// tags of its own, so a rejected append is an error.
type conditionLoad struct {
	config        Config
	plain, tagged *eventStore
	data          []byte
	ids           atomic.Int64
	versions      []int64 // by stream of the plain topic: the next version
}

// compareAppends measures appends with a tag condition, in turns with appends that expect a version
// in a new topic without tags.
func (r *run) compareAppends(ctx context.Context, tagged *eventStore, size string) error {
	return r.withEventStore(ctx, tagged.cluster, configEventStore, func(plain *eventStore) error {
		l := &conditionLoad{
			config: r.config, plain: plain, tagged: tagged, data: eventData(r.config.RecordBytes), versions: make([]int64, r.config.Keys),
		}
		if err := cmp.Or(l.plain.findLeader(ctx), l.tagged.findLeader(ctx)); err != nil {
			return err
		}
		ways := []string{wayBatched, wayRecent, wayPlain, wayUnique}
		r.reportProgress("warm up", 0)
		for _, way := range ways {
			if err := l.run(ctx, newMeter(r.kernel, subject{}), way, r.config.Warm); err != nil {
				return err
			}
		}
		for range r.config.Trials {
			if err := r.appendRound(ctx, l, size, ways); err != nil {
				return err
			}
			slices.Reverse(ways) // A turn leaves work on the index to the next one.
		}
		return nil
	})
}

// appendRound gives each way one turn, and reports the turns with their ratios.
func (r *run) appendRound(ctx context.Context, l *conditionLoad, size string, ways []string) error {
	if err := cmp.Or(l.plain.findLeader(ctx), l.tagged.findLeader(ctx)); err != nil {
		return err
	}
	turns := map[string]measurement{}
	for _, way := range ways {
		r.reportProgress(size+way, 0)
		f, err := r.measure(ctx, l.tagged.cluster, func(m *meter) error { return l.run(ctx, m, way, r.config.Records) })
		if err != nil {
			return fmt.Errorf("%s%s: %w", size, way, err)
		}
		if perGB, ok := f.figures[FigureServerCPU]; ok {
			f.figures[FigureAppendCPU] = perGB / gigabyte * float64(len(l.data)) * 1e6
		}
		f.part, f.timeline = size+way, nil
		turns[way] = f
	}
	for _, way := range []string{wayRecent, wayUnique} {
		figures := turns[way].figures
		figures[FigurePlainRatio] = figures[FigureRate] / turns[wayPlain].figures[FigureRate]
		figures[FigureBatchedRatio] = figures[FigureRate] / turns[wayBatched].figures[FigureRate]
	}
	return cmp.Or(r.report(turns[wayBatched]), r.report(turns[wayPlain]), r.report(turns[wayRecent]), r.report(turns[wayUnique]))
}

// run lets all writers append, one event at a time, until together they have stored count events.
func (l *conditionLoad) run(ctx context.Context, m *meter, way string, count int64) error {
	end, _, err := l.tagged.leader.ReadEvents(ctx, l.tagged.topic, client.EventsRequest{After: client.CursorEnd})
	if err != nil {
		return err
	}
	last, clients := l.ids.Load()+count, l.config.Clients
	failures := make([]error, clients)
	var writers sync.WaitGroup
	for writer := range clients {
		writers.Go(func() {
			random, after := rand.New(rand.NewPCG(uint64(last), uint64(writer))), end.Cursor
			for id := l.ids.Add(1); id <= last && failures[writer] == nil; id = l.ids.Add(1) {
				stream, sent := random.IntN(l.config.Keys/clients)*clients+writer, time.Now()
				after, failures[writer] = l.append(ctx, way, "a"+strconv.FormatInt(id, 10), stream, after)
				m.acknowledged(sent, len(l.data), failures[writer])
			}
		})
	}
	writers.Wait()
	return cmp.Or(failures...)
}

// append stores one event. It returns the position that the writer's next condition starts after.
func (l *conditionLoad) append(ctx context.Context, way, id string, stream int, after client.Cursor) (client.Cursor, error) {
	event := client.TopicEvent{Key: streamKey(stream), ID: id, Type: eventType, Source: eventSource, Data: l.data}
	tag := sharedTag(stream)
	if err := event.SetTags(tag, uniqueTag(id)); err != nil {
		return "", err
	}
	switch way {
	case wayPlain:
		return "", l.appendAtVersion(ctx, l.plain.leader, stream, event)
	case wayBatched:
		return "", l.appendAtVersion(ctx, l.plain.batching, stream, event)
	case wayUnique:
		tag, after = uniqueTag(id), ""
	}
	result, err := l.tagged.leader.Append(ctx, l.tagged.topic, client.TopicAppend{
		Events:    []client.TopicEvent{event},
		Condition: &client.Condition{FailIfEventsMatch: client.Query{{Types: []string{eventType}, Tags: []string{tag}}}, After: after},
	})
	return result.Cursor, err
}

func (l *conditionLoad) appendAtVersion(ctx context.Context, c *client.Client, stream int, event client.TopicEvent) error {
	_, err := c.Stream(l.plain.topic, event.Key).Append(ctx, client.Expected(l.versions[stream]-1), event.Event)
	l.versions[stream]++
	return err
}
