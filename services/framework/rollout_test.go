package framework_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// writeOldCheckpoints says, as the third release does, that all inputs are decided on, except in the partitions of some streams.
func (b *bank) writeOldCheckpoints(behind map[string]int) {
	succeed(b.t, b.log.CreateTopics(b.t.Context(), client.Topic{Name: "wallets-checkpoints", Partitions: 1}))
	ids, err := b.log.TopicIDs(b.t.Context(), "in", "wallets")
	succeed(b.t, err)
	partitions := b.wallets().Topics()[0].Partitions
	for partition := range partitions {
		offsets := client.Offsets{"in": {int64(b.sent)}}
		for stream, offset := range behind {
			if partition == client.PartitionOf(stream, partitions) {
				offsets.Set("in", 0, int64(offset))
			}
		}
		value, err := json.Marshal(map[string]any{"partition": partition, "checkpoint": map[string]any{"topicIds": ids, "offsets": offsets}})
		succeed(b.t, err)
		b.produce(&kgo.Record{Topic: "wallets-checkpoints", Value: value})
	}
}

// becomeOld leaves the service as the third release would have, with one instance that only holds the partitions.
func (b *bank) becomeOld() (leave func()) {
	b.loseCheckpoints()
	b.deleteTopic("wallets-input-routes")
	b.writeOldCheckpoints(nil)
	ctx, cancel := context.WithCancel(b.t.Context())
	var wait sync.WaitGroup
	wait.Go(func() {
		member := client.Membership{Group: "wallets.wallets", Topic: "wallets", Partitions: b.wallets().Topics()[0].Partitions, Instance: "old", Assign: func([]int32) {}}
		if err := b.log.Share(ctx, member); err != nil {
			b.t.Error(err)
		}
	})
	time.Sleep(10 * time.Second)
	return func() { cancel(); wait.Wait() }
}

func TestWalletsKeepTheRefusalsOfAReactionWithoutEffects(t *testing.T) {
	withBank(t, func(b *bank) {
		b.up(b.paying(nil))
		leave := b.becomeOld()
		i := b.up(b.paying(nil))
		refused := b.event("a", "pay", -3)
		refused.Timestamp = time.Now().Add(10 * time.Minute) // The writer's clock is ahead.
		b.produce(refused)
		b.writeOldCheckpoints(nil)
		b.command(i, "a", 5)
		leave()
		b.expect("5", "a")
	})
}

func TestWalletsRefuseAnUpgradeThatMovesSomeKeys(t *testing.T) {
	for keys, isRefused := range map[string]bool{"abbabbb": true, "ab": true, "aaabbbbbbbb": true, "bb": false} {
		withBank(t, func(b *bank) {
			for _, key := range keys {
				b.send(string(key), "pay", 1)
			}
			b.up(b.paying(prefixed("")))
			defer b.becomeOld()()
			b.up(b.paying(prefixed(""))) // The routes of a standby do not bind the old instance.
			i := b.up(b.paying(func(key string, _ moved) string { return strings.ReplaceAll(key, "a", "c") }))
			if err := i.failure.Swap(nil); (err != nil) != isRefused {
				b.t.Errorf("%s: the instance has logged:\n%s", keys, i.logged.String())
			}
		})
	}
}

func TestWalletsReleaseInputsThatWereParkedBeforeTheUpgrade(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "pay", unlucky)
		byAmount := func(_ string, e moved) string { return map[bool]string{true: "stuck", false: "free"}[e.N == unlucky] }
		i := b.up(b.paying(byAmount))
		b.loseCheckpoints()
		b.deleteTopic("wallets-input-routes")
		i = b.run(b.paying(byAmount), i.disk)
		b.expect("", "stuck")
		b.send("a", "pay", 1)
		b.expect("1", "free")
		i.stop()
		b.cured.Store(true)
		b.run(b.paying(byAmount), i.disk)
		b.expect("13", "stuck")
	})
}

func TestWalletsDoNotDecideAgainOnAnOldParkedCopy(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "move", unlucky, -20, 30)
		i := b.up(b.wallets())
		i.stop()
		database, err := state.Open(state.Config{FS: i.disk, Dir: "jobs"})
		succeed(b.t, err)
		tx, queue := database.Begin(), state.Stream{Topic: "wallets", Key: "a"}
		for _, p := range slices.Collect(tx.Parked(state.ParkedInputs, queue)) {
			p.TopicID, p.LeaderEpoch, p.Streams = "", 0, nil // The third release has not stored them.
			tx.Park(state.ParkedInputs, queue, p)
		}
		succeed(b.t, tx.Commit())
		succeed(b.t, database.Close())
		b.cured.Store(true)
		b.up(b.wallets())
		b.run(b.wallets(), i.disk)
		b.expect("13 30", "a")
	})
}
