package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// shareWait is how long a server may hold a worker's fetch. The client sends acknowledgements
	// only between fetches, so a long wait would delay them.
	shareWait = 20 * time.Millisecond
	// stallTimeout is how long the workers may get no new message before a run fails. It exceeds
	// the 30 s after which a server delivers a locked message again.
	stallTimeout = time.Minute
)

// workers are the members of one share group. Each has a client of its own, and accepts every
// message as soon as it arrives.
type workers struct {
	topic   string
	clients []*kgo.Client
	cancel  context.CancelFunc
	running sync.WaitGroup

	accepted deliveries
	served   atomic.Int64          // workers that have received a message
	failure  atomic.Pointer[error] // the first error of a fetch or an acknowledgement
	moved    atomic.Bool           // a leader has changed, so some acknowledgements may have been rejected
	stale    atomic.Bool           // a lock had ended, which only a change of leader excuses
}

// startWorkers starts a share group with the name of its topic. The caller closes it.
func startWorkers(ctx context.Context, c *Cluster, topic string, count int) (*workers, error) {
	if err := startAtEarliest(ctx, c, topic); err != nil {
		return nil, fmt.Errorf("configure share group %s: %w", topic, err)
	}
	w := &workers{topic: topic}
	ctx, w.cancel = context.WithCancel(ctx)
	for range count {
		cl, err := connect(c, kgo.ShareGroup(topic), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(shareWait),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { w.fail(results.Error()) }))
		if err != nil {
			w.Close()
			return nil, err
		}
		w.clients = append(w.clients, cl)
		w.running.Go(func() { w.work(ctx, cl) }) // Close stops it.
	}
	return w, nil
}

// startAtEarliest makes a new share group start at the first record. By default it would skip the
// records that were written before its partitions were assigned.
func startAtEarliest(ctx context.Context, c *Cluster, group string) error {
	cl, err := connect(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	for _, resource := range response.Resources {
		err = errors.Join(err, kerr.ErrorForCode(resource.ErrorCode))
	}
	return err
}

func (w *workers) work(ctx context.Context, cl *kgo.Client) {
	for served := false; ; {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		w.fail(fetches.Err())
		// Marking comes before counting, so that confirm covers every message that was counted.
		cl.MarkAcks(kgo.AckAccept)
		w.accepted.add(fetches)
		if !served && fetches.NumRecords() > 0 {
			served = true
			w.served.Add(1)
		}
	}
}

func (w *workers) fail(err error) {
	switch {
	case errors.Is(err, kerr.NotLeaderForPartition):
		w.moved.Store(true)
	case errors.Is(err, kerr.InvalidRecordState): // It may arrive before the news of a move.
		w.stale.Store(true)
	case err != nil:
		w.failure.CompareAndSwap(nil, &err)
	}
}

// await waits until the workers have accepted this many different messages since their start.
func (w *workers) await(ctx context.Context, messages int64) error {
	for last, since := int64(0), time.Now(); ; {
		switch count := w.accepted.count.Load(); {
		case w.failure.Load() != nil:
			return fmt.Errorf("a worker failed: %w", *w.failure.Load())
		case count >= messages:
			return nil
		case count > last:
			last, since = count, time.Now()
		case time.Since(since) > stallTimeout:
			return fmt.Errorf("only %d of %d messages were delivered", count, messages)
		}
		if err := sleep.For(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// confirm waits until the servers have confirmed the acknowledgements of all accepted messages.
func (w *workers) confirm(ctx context.Context) error {
	var flushing sync.WaitGroup
	for _, cl := range w.clients {
		flushing.Go(func() { w.fail(cl.FlushAcks(ctx)) })
	}
	flushing.Wait()
	return w.await(ctx, 0)
}

// awaitSettled waits until the servers count this many messages as done. It is needed only after a change of
// leader, whose successor delivers again what the workers have counted already.
func (w *workers) awaitSettled(ctx context.Context, messages int64) error {
	if w.stale.Load() && !w.moved.Load() {
		return fmt.Errorf("a worker failed: %w", kerr.InvalidRecordState)
	}
	for start := time.Now(); w.moved.Load(); {
		groups, err := kadm.NewClient(w.clients[0]).DescribeShareGroupOffsets(ctx, w.topic)
		var settled int64
		groups[w.topic].Offsets.Each(func(o kadm.ShareOffset) { settled += o.StartOffset })
		if settled >= messages {
			break
		}
		if time.Since(start) > stallTimeout {
			return errors.Join(fmt.Errorf("only %d of %d messages were acknowledged", settled, messages), err)
		}
		if err := errors.Join(sleep.For(ctx, pollInterval), w.confirm(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// suspend stops the fetches. The workers stay in the group and keep their partitions.
func (w *workers) suspend() {
	for _, cl := range w.clients {
		cl.PauseFetchTopics(w.topic)
	}
}

func (w *workers) resume() {
	for _, cl := range w.clients {
		cl.ResumeFetchTopics(w.topic)
	}
}

func (w *workers) Close() {
	w.cancel()
	w.running.Wait()
	for _, cl := range w.clients {
		cl.Close()
	}
}

// deliveries counts messages by partition and offset, so that a message that is delivered twice
// cannot make up for one that is lost.
type deliveries struct {
	count atomic.Int64 // of different messages

	mu   sync.Mutex       // guards seen
	seen map[int32][]bool // by partition and offset
}

func (d *deliveries) add(fetches kgo.Fetches) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seen == nil {
		d.seen = map[int32][]bool{}
	}
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		seen := d.seen[p.Partition]
		for _, record := range p.Records {
			for int64(len(seen)) <= record.Offset {
				seen = append(seen, false)
			}
			if !seen[record.Offset] {
				seen[record.Offset] = true
				d.count.Add(1)
			}
		}
		d.seen[p.Partition] = seen
	})
}
