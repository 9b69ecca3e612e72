package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
)

// backupProducers is how many producers write transactions while a backup is taken.
const backupProducers = 6

// restoreBackup copies the directory of a node that lags behind one of its peers under transactional
// load, and restores the copy into a second cluster. The first cluster keeps running.
func restoreBackup(c *Cluster, random *rand.Rand) (string, error) {
	history := NewHistory()
	load := c.NewWorkload(history, random.Uint64())
	load.SetBusy(true)
	ctx, stop := context.WithCancel(context.Background())
	var producers sync.WaitGroup
	var ids []string
	for range backupProducers {
		id := fmt.Sprint("backup-", random.Uint32())
		ids = append(ids, id)
		producers.Go(func() { load.transact(ctx, id) }) // ends with ctx
	}
	sleepRandom(random, 5*time.Second)

	node := c.machines[random.IntN(len(c.machines))].id
	peer, lag := c.others(node)[random.IntN(len(c.machines)-1)], 400*time.Millisecond+time.Duration(random.Int64N(int64(time.Second)))
	reconnect := c.partition(node, []string{peer})
	time.Sleep(lag)
	var err error
	if random.IntN(2) == 0 {
		err = c.Stop(node)
	} else {
		c.Kill(node) // which leaves what a snapshot of the file system would hold
	}
	backup, tier := c.Disk(node).Backup(dataFolder), c.tier.copy()
	reconnect()
	stop()
	producers.Wait()
	details := fmt.Sprintf("node %d was backed up %v behind %s", node, lag, peer)
	if err := errors.Join(err, c.Boot(node)); err != nil {
		return details, err
	}

	restored := NewCluster(len(c.machines), c.shards, c.logger.With("cluster", "restored"))
	restored.tier = tier
	found, err := restored.recoverFrom(node, backup)
	if err != nil {
		return details, err
	}
	details += fmt.Sprintf(", and its recovery listed %d transactions", len(found.Transactions))
	errs := []error{restored.checkRestored(history, ids, found), restored.StopAll()}
	for _, problem := range restored.Problems() {
		errs = append(errs, errors.New(problem))
	}
	return details, errors.Join(errs...)
}

// recoverFrom restores a backup on one machine of a cluster that has never run.
func (c *Cluster) recoverFrom(node int32, backup Backup) (*server.Recovery, error) {
	if node > maxHosts { // The node has joined its cluster and lists no peers, so the others have to join it.
		for _, m := range c.machines {
			m.id += node - node%maxHosts
		}
	}
	disk := c.Disk(node)
	if err := disk.Restore(backup); err != nil {
		return nil, err
	}
	defer disk.Detach()
	return server.Recover(server.RecoverConfig{Data: dataFolder, Storage: disk.StartProcess(), Logger: c.logger, Tier: tierOf(storeClient{store: c.tier}), Accept: true})
}

// checkRestored starts a recovered cluster. Every transaction must end, every transactional id must
// work again, and the recovery must have listed each transaction that is only partly visible.
func (c *Cluster) checkRestored(history *History, ids []string, found *server.Recovery) error {
	if err := c.AwaitQuiescence(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), readWithin)
	defer cancel()
	w := c.NewWorkload(nil, 0)
	for _, id := range ids {
		if err := w.transferEverywhere(ctx, id); err != nil {
			return fmt.Errorf("transactional id %s after the recovery: %w", id, err)
		}
	}
	var final Final
	if err := w.readTransfers(ctx, &final); err != nil {
		return err
	}
	for _, id := range ids {
		if got := final.Transfers[id]; len(got) != workPartitions {
			return fmt.Errorf("LOST: the transaction of %s after the recovery is only in partitions %v", id, got)
		}
	}
	for value, t := range history.transfers {
		got := final.Transfers[value]
		if len(got) > 0 && !t.committed && !t.unknown {
			return fmt.Errorf("transaction %s was aborted and is in partitions %v", value, got)
		}
		if len(got) == 0 || len(got) == len(t.partitions) {
			continue
		}
		part := server.TransactionPart{Topic: transferTopic, Partition: int32(got[0]), First: final.transferOffsets[transferCopy{got[0], value}]}
		if !slices.ContainsFunc(found.Transactions, func(t server.RecoveredTransaction) bool { return t.Torn && slices.Contains(t.Present, part) }) {
			return fmt.Errorf("transaction %s is in partitions %v of %v, and is not listed as torn", value, got, t.partitions)
		}
	}
	return nil
}

// transferEverywhere commits a transaction that writes its transactional id to every partition.
func (w *Workload) transferEverywhere(ctx context.Context, id string) error {
	client, err := kgo.NewClient(w.options()...)
	if err != nil {
		return err
	}
	defer client.Close()
	t := &transactor{w: w, client: client, id: id}
	if err := t.start(ctx); err != nil {
		return err
	}
	for partition := range int32(workPartitions) {
		if err := t.write(ctx, partition, id); err != nil {
			return err
		}
	}
	return t.end(ctx, true)
}
