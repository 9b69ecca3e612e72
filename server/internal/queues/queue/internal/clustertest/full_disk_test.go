package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/fulldisk"
	"github.com/stela-db/stela/server"
)

// limitedDisks are the disks of a cluster, by node.
type limitedDisks map[int]*fulldisk.Disk

func (d limitedDisks) limit(config *server.Config) {
	disk := fulldisk.New(config.Storage, 1<<30)
	d[int(config.Node)], config.Storage = disk, disk
}

// fill leaves a disk less than its reserve, and too little for another segment.
func (d limitedDisks) fill(node int) {
	d[node].Fill(8 << 20)
	time.Sleep(2 * time.Second)
}

func TestDeadLettersUseTheReserve(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, jobBytes int
		full            func(leader int) []int
	}{
		"one node":    {1, 10, func(int) []int { return []int{1} }},
		"a large job": {1, 5 << 20, func(int) []int { return []int{1} }},
		"all nodes":   {3, 10, func(int) []int { return []int{1, 2, 3} }},
		"a follower":  {3, 10, func(leader int) []int { return []int{leader%3 + 1} }},
	} {
		t.Run(name, func(t *testing.T) {
			d := limitedDisks{}
			withQueue(t, c.nodes, nil, func(f *fixture) {
				f.alter(topic, "max.message.bytes=8000000")
				large := strings.Repeat("b", c.jobBytes)
				f.send("a")
				receipts := f.expect("a")
				f.sendLarge(large)
				receipts = append(receipts, f.expect(large)...)
				for _, node := range c.full(f.leader()) {
					d.fill(node)
				}
				// A leader learns of a follower's full disk through the first write.
				for _, receipt := range receipts {
					f.acknowledge(client.Outcomes{Reject: []string{receipt}})
					if got := f.status(); got.Dying != 0 {
						f.t.Fatalf("%+v", got.QueueCounts)
					}
				}
				if letters := f.letters(); len(letters) != 2 || string(letters[1].Value) != large {
					f.t.Errorf("%d letters, or the last one has no copy", len(letters))
				}
			}, d.limit)
		})
	}
}

func (f *fixture) sendLarge(value string) {
	f.t.Helper()
	producer, err := f.client.Producer(client.ProducerConfig{BatchBytes: 8_000_000})
	f.check(err)
	defer producer.Close()
	f.check(producer.Produce(f.t.Context(), &client.Record{Topic: topic, Value: []byte(value)}))
}

func TestDeadLettersLeaveRoomForDeletions(t *testing.T) {
	d := limitedDisks{}
	withQueue(t, 1, nil, func(f *fixture) {
		const jobs = 36 // Their letters need more than the active and the prepared segment.
		var receipts []string
		for i := range jobs {
			value := fmt.Sprint(i, strings.Repeat("x", 950_000))
			f.send(value)
			receipts = append(receipts, f.expect(value)...)
		}
		d.fill(1)
		f.acknowledge(client.Outcomes{Reject: receipts})
		got := f.status()
		if got.DeadLetters == 0 || got.Dying == 0 || got.DeadLetters+got.Dying != jobs {
			f.t.Fatalf("%d letters, %+v", got.DeadLetters, got.QueueCounts)
		}
		f.check(f.queue.Cancel(f.t.Context(), topic, 0, jobs-1))
		f.trim(1)
		d[1].Fill(-1)
		if got := f.status(); got.DeadLetters != jobs-1 || got.Backlog != 0 {
			f.t.Errorf("with room, %d letters, %+v", got.DeadLetters, got.QueueCounts)
		}
	}, d.limit)
}
