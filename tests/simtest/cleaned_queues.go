package simtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// A cleanedQueue has a slow worker and a topic of the same name, from which compaction and retention
// remove records. Every job must end as accepted, dead, or counted with its cause. One goroutine at a
// time uses it.
type cleanedQueue struct {
	name   string
	holds  bool // it holds back retention, and its topic is never trimmed, so it must lose nothing
	random *rand.Rand

	// These have the offsets for which a request was sent, and whether it was confirmed.
	accepted, cancelled map[int64]bool
	violation           error // of the deliveries so far
}

// isHealthy reports whether a health report names no problem but the backlog that the queue "holding" keeps on purpose.
func isHealthy(status, summary string) bool {
	return status == "healthy" || strings.HasSuffix(summary, `beyond their retention for queue "holding" in topic holding.`)
}

// startCleanedQueues creates the queues and starts their clients.
func (w *Workload) startCleanedQueues(ctx context.Context) {
	for i, name := range []string{"lossy", "holding"} {
		q := &cleanedQueue{name: name, holds: i == 1, random: rand.New(rand.NewPCG(w.seed, uint64(350+i))), accepted: map[int64]bool{}, cancelled: map[int64]bool{}}
		w.cleaned = append(w.cleaned, q)
		q.violation = q.create(ctx, w)
		w.run(func() { q.run(ctx, w) })
	}
}

func (q *cleanedQueue) create(ctx context.Context, w *Workload) error {
	c := w.stela()
	defer c.Close()
	configs := map[string]string{"cleanup.policy": "compact,delete", "max.compaction.lag.ms": "1000", "retention.ms": "240000"}
	if w.tierConfigs != nil { // A tiered topic cannot be compacted.
		configs = w.tiered(map[string]string{"retention.ms": "240000", "segment.ms": "10000"})
	}
	err := c.CreateTopics(ctx, client.Topic{Name: q.name, Partitions: 1, Configs: configs})
	_, failure := c.Queue(q.name).Declare(ctx, client.QueueConfig{Topics: []string{q.name}, DeadLetters: "dlq." + q.name, Configs: map[string]string{
		"share.record.lock.duration.ms": fmt.Sprint(jobLock.Milliseconds()), "share.retention.hold.enable": strconv.FormatBool(q.holds),
		"share.retry.backoff.ms": "0", "share.delays.enable": "false",
	}})
	return errors.Join(err, failure)
}

func (q *cleanedQueue) newWorker(w *Workload) *webWorker {
	return &webWorker{w.webClient(q.random), "/v1/topics/" + q.name + "/queues/" + q.name}
}

// run sends jobs faster than it takes them, so that a backlog is left after each episode.
func (q *cleanedQueue) run(ctx context.Context, w *Workload) {
	k, c := q.newWorker(w), w.stela()
	defer k.close()
	defer c.Close()
	for end := int64(0); w.awaitEpisode(ctx) && sleep.For(ctx, time.Duration(q.random.Int64N(int64(10*time.Second)))) == nil; {
		step, cancel := context.WithTimeout(ctx, 10*time.Second)
		switch n, recent := q.random.IntN(12), max(0, end-q.random.Int64N(12)); {
		case n < 5:
			end = max(end, q.send(step, k.client))
		case n < 9:
			q.take(step, k)
		case n < 11 || q.holds:
			q.cancelled[recent] = c.Queue(q.name).Cancel(step, q.name, 0, recent) == nil || q.cancelled[recent]
		default:
			q.trim(step, w, recent)
		}
		cancel()
	}
}

// send returns the offset of the last new job, or 0.
func (q *cleanedQueue) send(ctx context.Context, c *webClient) (last int64) {
	var lines []byte
	for range 1 + q.random.IntN(6) {
		lines = fmt.Appendf(lines, `{"key":"k%d","value":"job"}`+"\n", q.random.IntN(6))
	}
	var body struct{ Records []struct{ Offset int64 } }
	c.post(ctx, "/v1/topics/"+q.name+"/records", "application/jsonl", lines, &body)
	for _, r := range body.Records {
		last = r.Offset
	}
	return last
}

func (q *cleanedQueue) take(ctx context.Context, k *webWorker) {
	deliveries := k.receive(ctx)
	for _, d := range deliveries {
		if q.accepted[d.at.offset] || q.cancelled[d.at.offset] {
			q.violation = fmt.Errorf("queue %s delivered offset %d after it was accepted or cancelled", q.name, d.at.offset)
		}
		d.outcome = []string{accept, accept, accept, release, release, reject}[q.random.IntN(6)]
	}
	if len(deliveries) > 0 {
		k.acknowledge(ctx, deliveries)
	}
	for _, d := range deliveries {
		if d.outcome == accept {
			q.accepted[d.at.offset] = !d.confirmed.IsZero()
		}
	}
}

func (q *cleanedQueue) trim(ctx context.Context, w *Workload, before int64) {
	c, err := kgo.NewClient(w.options()...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	defer c.Close()
	_, _ = kadm.NewClient(c).DeleteRecords(ctx, kadm.Offsets{q.name: {0: {Topic: q.name, At: before}}}) // The counts must add up either way.
}

// check empties the queue, and compares its counts with the topic and with what the clients were told.
func (q *cleanedQueue) check(ctx context.Context, w *Workload) error {
	k, c := q.newWorker(w), w.stela()
	defer k.close()
	defer c.Close()
	s, err := c.Queue(q.name).Describe(ctx)
	for ; err == nil && s.Backlog > 0 && sleep.For(ctx, time.Second) == nil; s, err = c.Queue(q.name).Describe(ctx) {
		q.take(ctx, k)
	}
	_, jobs, noJobs := w.readTopic(ctx, q.name, false)
	letters, _, noLetters := w.readTopic(ctx, "dlq."+q.name, true)
	if err = errors.Join(err, noJobs, noLetters, q.violation); err != nil {
		return fmt.Errorf("empty queue %s: %w", q.name, err)
	}
	var dead []string
	for _, letter := range letters {
		dead = append(dead, header(letter, "__dlq.errors.offset"))
	}
	slices.Sort(dead)
	dead = slices.Compact(dead)
	// A job that was cancelled while it was dying counts as failed, and may or may not have a letter.
	maps.DeleteFunc(q.cancelled, func(offset int64, _ bool) bool { return slices.Contains(dead, fmt.Sprint(offset)) })
	withoutLetter := s.Failed - int64(len(dead))
	switch {
	case s.Accepted+s.Failed+s.Cancelled+s.Expired+s.Removed != jobs:
		return fmt.Errorf("LOST: queue %s got %d jobs, but counts %+v", q.name, jobs, s.QueueCounts)
	case q.holds && s.Expired+s.Removed > 0:
		return fmt.Errorf("LOST: queue %s holds back retention, but counts %+v", q.name, s.QueueCounts)
	case withoutLetter < 0 || !explains(q.accepted, s.Accepted) || !explains(q.cancelled, s.Cancelled+withoutLetter):
		return fmt.Errorf("queue %s counts %+v, but has %d dead jobs, and the clients accepted %v and cancelled %v", q.name, s.QueueCounts, len(dead), q.accepted, q.cancelled)
	}
	return nil
}

// explains reports whether a count lies between the confirmed requests and all of them.
func explains(requests map[int64]bool, count int64) bool {
	var confirmed int64
	for _, ok := range requests {
		if ok {
			confirmed++
		}
	}
	return confirmed <= count && count <= int64(len(requests))
}
