package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/retry"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/internal/feed"
)

// A topicView reads the log for one session, and waits out its outages. Each name stands for one
// topic of one cluster throughout: if that changes, the view asks for a restart.
type topicView struct {
	*env

	ids       sync.Map // the id that each topic had when the session began to read it
	clusterID string   // marked with its history; set before any other goroutine of the session starts
	place     string   // what an operator has to delete to rebuild the state; likewise
	monitor   logMonitor
	existing  atomic.Pointer[[]string] // the result of inputs; nil before the first term
}

// retry repeats a request about some topics until it succeeds, asks for a restart, or ctx ends.
func (v *topicView) retry(ctx context.Context, topics []string, request func() error) error {
	return retry.Forever(ctx, 4*retryBackoff, func() (bool, error) {
		err := request()
		if err != nil && !isRestart(err) {
			v.reportFailure(ctx, err, topics...)
		}
		return isRestart(err), err
	})
}

// reportFailure says why a request about some topics has failed.
func (v *topicView) reportFailure(ctx context.Context, err error, topics ...string) {
	if client.IsDenied(err) {
		v.notices.reportStall(fmt.Sprintf("the service's user needs Read on the topics %v", topics))
		return
	}
	limited, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	if ids, err := v.client.TopicIDs(limited, topics...); err == nil {
		for _, topic := range topics {
			if ids[topic] == "" && topic == v.definition.Topic && v.id(topic) != "" {
				v.notices.reportStall(fmt.Sprintf("topic %s was deleted: stop all instances, and restore it", topic))
				return
			}
			if ids[topic] == "" {
				v.reportMissing(topic)
				return
			}
		}
	}
	if ctx.Err() == nil && !client.IsUnknownTopic(err) { // A topic that was unknown has just been created.
		v.logger.Warn("log is not responding", "service", v.definition.Name, "error", err)
	}
}

// awaitEndOffsets returns the end offsets of topics. It retries while the log is unavailable, and returns an error if
// the offsets that were reached are beyond the end and thus of another log.
func (v *topicView) awaitEndOffsets(ctx context.Context, topics []string, reached client.Offsets) (end client.Offsets, err error) {
	if err := v.retry(ctx, topics, func() error { end, err = v.client.EndOffsets(ctx, topics...); return err }); err != nil {
		return nil, err
	}
	for topic, offsets := range end {
		for partition, offset := range offsets {
			if at := reached.Offset(topic, int32(partition)); at > offset { // The topic may have been replaced since it was bound.
				return nil, cmp.Or(v.checkIDs(ctx), fmt.Errorf("%s: local state is at %s partition %d offset %d but the log ends at %d; it belongs to another cluster: delete %s to rebuild it%s",
					v.definition.Name, topic, partition, at, offset, v.place, v.definition.lossHint()))
			}
		}
	}
	return end, nil
}

// awaitStartOffsets returns the first retained offsets of topics. It retries until ctx ends.
func (v *topicView) awaitStartOffsets(ctx context.Context, topics []string) (start client.Offsets, err error) {
	err = v.retry(ctx, topics, func() error { start, err = v.client.StartOffsets(ctx, topics...); return err })
	return start, err
}

// atCheckpoints returns the offsets that were reached, for all partitions in end.
func atCheckpoints(end, reached client.Offsets) client.Offsets {
	return progress.Combine(end, reached, func(_, at int64) int64 { return at })
}

// unfetched takes the place of an offset, for a partition that poll is to leave out.
const unfetched = -1

// reader opens a reader of folded topics or inputs. It shares its fetches with the other services of
// the process, if there are any. As in a rebuild, transactions count only when committed. Their markers
// are read so that the checkpoints reach the end; a converted event store may have them too.
func (v *topicView) reader(ctx context.Context, from client.Offsets) (feed.Source, error) {
	open := func(from client.Offsets) (feed.Source, error) {
		except := map[string][]int32{}
		for topic, offsets := range from {
			for partition, offset := range offsets {
				if offset == unfetched {
					except[topic] = append(except[topic], int32(partition))
				}
			}
		}
		return v.client.Reader(client.ReaderConfig{From: from, Except: except, FetchBytes: prefetchBytes, ReadCommitted: true, Markers: true})
	}
	feeds := feed.FromContext(ctx)
	if feeds == nil {
		return open(from)
	}
	topics := make([]feed.Topic, 0, len(from))
	for name, offsets := range from {
		topics = append(topics, feed.Topic{
			Key: fmt.Sprintln(v.clusterID, name, v.id(name)), From: offsets,
			Open: func(from []int64) (feed.Source, error) { return open(client.Offsets{name: from}) },
		})
	}
	return feeds.Reader(topics...)
}

// poll calls visit with the records from the given offsets on, until ctx ends or visit fails.
func (v *topicView) poll(ctx context.Context, from client.Offsets, limit int, visit func([]client.Record) error) error {
	from = maps.Clone(from)
	maps.DeleteFunc(from, func(_ string, offsets []int64) bool { return len(offsets) > 0 && slices.Max(offsets) == unfetched })
	if len(from) == 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	reader, err := v.reader(ctx, from)
	if err != nil {
		return err
	}
	defer reader.Close()
	members := v.definition.newMemberCheck()
	for {
		records, err := reader.Poll(ctx, limit)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			if err := v.checkIDs(ctx); err != nil {
				return err
			}
			if errors.Is(err, client.ErrOutOfRange) {
				return fmt.Errorf("%s: the log no longer has the offsets after the local state, or it is another log; %s: %w", v.definition.Name, v.stepAfterRemoval(from), err)
			}
			v.monitor.recordReadError(v.now(), err)
			v.reportFailure(ctx, err, slices.Concat(v.definition.foldedTopics(), v.inputs())...)
			if sleep.For(ctx, retryBackoff) != nil {
				return context.Cause(ctx)
			}
			continue
		}
		if len(records) == 0 {
			continue
		}
		members.run(v.env, records)
		if err := visit(records); err != nil {
			return err
		}
	}
}

// stepAfterRemoval tells the operator how to go on after retention or a trim has overtaken the service.
func (v *topicView) stepAfterRemoval(from client.Offsets) string {
	if len(v.definition.Inputs) == 0 {
		return "a folded topic must keep all its records, so create it again from a backup as docs/troubleshooting.md says, and delete " + v.place
	}
	whole := slices.DeleteFunc(slices.Sorted(maps.Keys(from)), func(topic string) bool {
		return v.definition.sources[topic] != nil || topic == v.definition.checkpointTopic()
	})
	if len(whole) == 0 {
		return "to go on without removed inputs, delete " + v.place
	}
	return "the service needs all events of " + strings.Join(whole, ", ") + ", so restore any that were removed from a backup; otherwise delete " + v.place
}
