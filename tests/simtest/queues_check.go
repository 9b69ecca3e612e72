package simtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// clockError is by how much the nodes' clocks may differ without being corrected.
const clockError = time.Second

// maxRepeats is how often a queue may repeat a last attempt that something else may have ended.
const maxRepeats = 5

// A jobDelivery is what a worker knows of one delivery.
type jobDelivery struct {
	at      recordPosition
	count   int
	receipt string
	outcome string

	asked, received, answered time.Time
	confirmed                 time.Time // zero if the outcome was refused or is unknown
}

// follows reports whether the delivery was asked for after a moment, which may be zero for never.
func (d *jobDelivery) follows(moment time.Time) bool {
	return !moment.IsZero() && d.asked.After(moment)
}

// A job is a record as one queue sees it.
type job struct {
	queue string
	at    recordPosition
}

func (j job) String() string {
	return fmt.Sprintf("job %d/%d of queue %s", j.at.partition, j.at.offset, j.queue)
}

// Delivered records deliveries with their outcomes.
func (h *History) Delivered(queue string, deliveries []*jobDelivery) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range deliveries {
		h.deliveries[job{queue, d.at}] = append(h.deliveries[job{queue, d.at}], d)
	}
}

// DeliveryCount returns how many deliveries the workers have seen.
func (h *History) DeliveryCount() (count int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, deliveries := range h.deliveries {
		count += len(deliveries)
	}
	return count
}

// finalQueues is the state of the queues after they were drained.
type finalQueues struct {
	jobs    []*kgo.Record // in the order of each partition
	letters map[job]bool
	status  map[string]client.QueueStatus
	trimmed int64 // all records that the topic of idleQueue has had
}

// drainQueues works until the queues of the jobs are empty, and reads what is left.
func (w *Workload) drainQueues(ctx context.Context) (final finalQueues, err error) {
	c := w.stela()
	defer c.Close()
	final.status = map[string]client.QueueStatus{}
	var workers sync.WaitGroup
	for i, name := range jobQueues {
		hasBacklog := func(ctx context.Context) bool {
			status, err := c.Queue(name).Describe(ctx)
			return ctx.Err() == nil && (err != nil || status.Backlog > 0)
		}
		for j := range map[string]int{plainQueue: 3, orderedQueue: 3, kafkaQueue: 1}[name] {
			workers.Go(func() { w.work(ctx, name, rand.New(rand.NewPCG(uint64(i), uint64(j))), hasBacklog) }) // ends with the backlog or ctx
		}
	}
	workers.Wait()
	all, err := c.Queues(ctx)
	if err != nil {
		return final, fmt.Errorf("the queues did not become empty: %w", err)
	}
	for _, status := range all {
		final.status[status.Name] = status
	}
	if final.jobs, _, err = w.readTopic(ctx, jobTopic, true); err != nil {
		return final, err
	}
	if _, final.trimmed, err = w.readTopic(ctx, trimmedTopic, false); err != nil {
		return final, err
	}
	letters, _, err := w.readTopic(ctx, letterTopic, true)
	final.letters = map[job]bool{}
	for _, letter := range letters {
		partition, _ := strconv.ParseInt(header(letter, "__dlq.errors.partition"), 10, 32)
		offset, _ := strconv.ParseInt(header(letter, "__dlq.errors.offset"), 10, 64)
		final.letters[job{header(letter, "__dlq.errors.group"), recordPosition{int32(partition), offset}}] = string(letter.Value) == "job"
	}
	return final, err
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

// readTopic returns the sum of a topic's end offsets, and its records if they are wanted.
func (w *Workload) readTopic(ctx context.Context, topic string, wanted bool) (records []*kgo.Record, total int64, err error) {
	c, err := kgo.NewClient(w.options()...)
	if err != nil {
		return nil, 0, err
	}
	defer c.Close()
	ends, err := w.listEnds(ctx, kadm.NewClient(c), topic)
	ends.Each(func(o kadm.ListedOffset) { total += o.Offset })
	if !wanted {
		return nil, total, err
	}
	for c.AddConsumeTopics(topic); err == nil && int64(len(records)) < total; err = ctx.Err() {
		records = append(records, c.PollFetches(ctx).Records()...)
	}
	return records, total, err
}

// checkQueues compares the deliveries with the final state. The caller holds mu.
func (h *History) checkQueues(final *finalQueues) {
	if idle := final.status[idleQueue]; idle.Backlog+idle.Expired != final.trimmed {
		h.violate("LOST: queue %s has %d records and counts %d as expired, of %d", idleQueue, idle.Backlog, idle.Expired, final.trimmed)
	}
	for _, queue := range jobQueues {
		previous := map[string]job{} // by key
		skipped := int64(0)
		for _, r := range final.jobs {
			j := job{queue, recordPosition{r.Partition, r.Offset}}
			if queue != plainQueue && header(r, "ce_type") == unwantedType {
				if skipped++; len(h.deliveries[j]) > 0 || final.letters[j] {
					h.violate("%s has passed the filter", j)
				}
				continue
			}
			h.checkEnd(j, final.letters[j])
			for _, d := range h.deliveries[j] {
				h.checkDelivery(j, d)
			}
			if queue == orderedQueue {
				before, known := previous[string(r.Key)]
				if h.checkDue(j, r); known {
					h.checkOrder(before, j, final.letters[before])
				}
				previous[string(r.Key)] = j
			}
		}
		if s := final.status[queue]; s.Backlog != 0 || s.Skipped != skipped || s.Accepted+s.Failed+skipped != int64(len(final.jobs)) {
			h.violate("queue %s ends with a backlog of %d, %d accepted, %d failed and %d skipped, of %d jobs", queue, s.Backlog, s.Accepted, s.Failed, s.Skipped, len(final.jobs))
		}
	}
}

// checkEnd checks that a job was either accepted or became a dead letter.
func (h *History) checkEnd(j job, hasLetter bool) {
	mayBeAccepted := false
	for _, d := range h.deliveries[j] {
		mayBeAccepted = mayBeAccepted || d.outcome == accept
		switch {
		case d.confirmed.IsZero():
		case d.outcome == accept && hasLetter:
			h.violate("%s was accepted, and has a dead letter", j)
		case !hasLetter && (d.outcome == reject || d.outcome == release && d.count >= jobDeliveries):
			h.violate("LOST: %s was given up, and has no dead letter", j)
		}
	}
	if !mayBeAccepted && !hasLetter {
		h.violate("LOST: %s was never accepted, and has no dead letter", j)
	}
}

// checkDelivery compares a delivery with the others of its job.
func (h *History) checkDelivery(j job, d *jobDelivery) {
	if d.count > jobDeliveries+maxRepeats {
		h.violate("%s was delivered %d times", j, d.count)
	}
	all := h.deliveries[j]
	for _, first := range all {
		// A Kafka worker's locks also end with its connection.
		mayHaveFailed := j.queue == kafkaQueue || slices.ContainsFunc(all, func(other *jobDelivery) bool {
			return other.outcome == release && other.received.After(first.asked) && other.answered.Before(d.received)
		})
		switch {
		case !d.follows(first.received):
		case first.outcome != release && d.follows(first.confirmed):
			h.violate("%s was delivered again after its %s was confirmed", j, first.outcome)
		case d.received.Before(first.answered) && !first.confirmed.IsZero():
			h.violate("the stale receipt of %s was taken, although another worker had got the job", j)
		case d.received.Before(first.asked.Add(jobLock-time.Millisecond)) && d.count > first.count && !mayHaveFailed:
			h.violate("%s had two holders: it counted as failed before its lock had ended", j) // A new leader counts nothing.
		case d.follows(first.confirmed) && d.count <= first.count:
			h.violate("the delivery count of %s was %d after delivery %d was released", j, d.count, first.count)
		case d.follows(first.confirmed) && d.received.Before(first.answered.Add(jobBackoff-clockError)):
			h.violate("%s was delivered again before its back-off had passed", j)
		}
	}
}

func (h *History) checkDue(j job, r *kgo.Record) {
	due, _ := strconv.ParseInt(header(r, "deliver-at"), 10, 64) // Without the header, it is long past.
	for _, d := range h.deliveries[j] {
		if early := time.UnixMilli(due).Sub(d.received); early > clockError {
			h.violate("%s was delivered %v before it was due", j, early)
		}
	}
}

// checkOrder checks that a job was delivered only after the previous one of its key was settled.
func (h *History) checkOrder(previous, j job, hasLetter bool) {
	for _, d := range h.deliveries[j] {
		settled := hasLetter
		for _, p := range h.deliveries[previous] {
			settled = settled || p.outcome == accept && !p.answered.After(d.received)
		}
		if !settled || slices.ContainsFunc(h.deliveries[previous], func(p *jobDelivery) bool { return p.follows(d.received) }) {
			h.violate("%s was delivered before its predecessor %d was settled", j, previous.at.offset)
		}
	}
}

// CompareQueueRows returns an error if the machines, which must not be running, store different
// states of queues.
func (c *Cluster) CompareQueueRows() error {
	var first map[string]string
	for _, m := range c.machines {
		rows, err := c.readQueueRows(m)
		switch {
		case err != nil:
			return fmt.Errorf("read the index of node %d: %w", m.id, err)
		case first == nil:
			first = rows
		case !maps.Equal(first, rows):
			return fmt.Errorf("the rows of queues differ: the first node has %d, node %d has %d", len(first), m.id, len(rows))
		}
	}
	return nil
}

func (c *Cluster) readQueueRows(m *machine) (rows map[string]string, err error) {
	fs := m.disk.StartProcess()
	db, err := index.Open(index.Config{FS: fs, Dir: fs.PathJoin(dataFolder, "index")})
	if err != nil {
		return nil, err
	}
	rows = map[string]string{}
	for shard := range record.Shard(c.shards + c.addedShards) {
		for _, kind := range []byte{kinds.RowQueue, kinds.RowPending} {
			found, scanError := db.Scan(shard+1, []byte{kind})
			for key, value := range found {
				rows[string(key)] = string(value)
			}
			err = errors.Join(err, scanError())
		}
	}
	return rows, errors.Join(err, db.Close())
}
