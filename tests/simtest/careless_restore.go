package simtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// withCarelessRestore names the part of a run in which an operator goes back to an earlier state
// without stopping the clients.
const withCarelessRestore = "careless-restore"

const (
	ledgerTopic  = "ledger"
	ledgerStream = "account"
	ledgerQueue  = "auditors"
	// pointWithin is how soon an idle cluster with a working store has a restore point.
	pointWithin = 15 * time.Second
)

// A rollback is a way to lose the end of a cluster's history.
type rollback struct {
	recovers bool // The operator recovers a copy of the directory instead of restoring a backup.
	twice    bool // The lost history itself began with a rollback to the same state.
	again    bool // Another rollback follows, which loses nothing.
	tiered   bool
	restarts int // of the lost history, each of which raises its leader epochs
	kept     int // events that survive
	lost     int // events that are lost, and whose offsets and versions are then used again
}

func randomRollback(seed uint64) rollback {
	random := rand.New(rand.NewPCG(seed, 620))
	return rollback{
		recovers: random.IntN(2) == 0, twice: random.IntN(3) == 0, again: random.IntN(3) == 0,
		restarts: random.IntN(3), kept: 1 + random.IntN(5), lost: 1 + random.IntN(5), tiered: seed >= firstTieredSeed,
	}
}

// A rollbackRun has a cluster of its own, since the other checks allow no loss.
type rollbackRun struct {
	rollback
	cluster *Cluster
	work    *Workload
	written int         // events so far, in all histories
	cutOff  atomic.Bool // The old clients cannot connect until the new history has caught up with them.
	closers []func()

	directory Backup       // the saved state if recovers is set
	objects   *objectStore // otherwise
}

// check verifies that no client continues into the second history without an error, and that what
// both histories share stays usable.
func (b rollback) check(ctx context.Context, logger *slog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	r := &rollbackRun{rollback: b, cluster: NewCluster(1, 2, logger.With("cluster", "rolled back"))}
	if b.tiered {
		r.cluster.useTier(0)
	}
	r.work = r.cluster.NewWorkload(nil, 0)
	err := r.run(ctx)
	for _, closeClient := range r.closers {
		closeClient()
	}
	err = errors.Join(err, r.cluster.StopAll())
	for _, problem := range r.cluster.Problems() {
		err = errors.Join(err, errors.New(problem))
	}
	if err != nil {
		return fmt.Errorf("rollback %+v: %w", b, err)
	}
	return nil
}

func (r *rollbackRun) run(ctx context.Context) error {
	var valid, stale []survivor
	hold := func(list *[]survivor, start func(context.Context) ([]survivor, error)) func(context.Context) error {
		return func(ctx context.Context) error {
			started, err := start(ctx)
			*list = append(*list, started...)
			return err
		}
	}
	steps := []func(context.Context) error{r.create, r.write(r.kept), hold(&valid, r.holdPositions), hold(&stale, r.holdEpochs), r.save}
	if r.twice {
		steps = append(steps, r.goBack, r.reconnect)
	}
	for range r.restarts {
		steps = append(steps, r.restart)
	}
	steps = append(steps, r.write(r.lost), hold(&stale, r.holdPositions), hold(&stale, r.holdSessions),
		r.goBack, r.write(r.lost), r.reconnect, hold(&valid, r.holdPositions))
	if r.again {
		steps = append(steps, r.save, r.goBack, r.reconnect)
	}
	for i, step := range steps {
		if err := step(ctx); err != nil {
			return fmt.Errorf("step %d: %w", i, err)
		}
	}
	var errs []error
	for _, s := range stale {
		if err := s.resume(ctx); !s.isFenced(err) {
			errs = append(errs, fmt.Errorf("SECOND HISTORY: %s got %s instead of %q", s.name, fmt.Sprint(err), s.cause))
		}
	}
	for _, s := range valid {
		if err := s.resume(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s has lost nothing and got: %w", s.name, err))
		}
	}
	return errors.Join(append(errs, r.checkTransfers(ctx))...)
}

func (r *rollbackRun) dial(ctx context.Context, _, address string) (net.Conn, error) {
	if r.cutOff.Load() {
		address = "n1:1" // Nothing listens on this pipe.
	}
	return r.work.network.Dial(ctx, address)
}

func (r *rollbackRun) reconnect(context.Context) error {
	r.cutOff.Store(false)
	return nil
}

// boot starts the node, with an empty store if it is backed up.
func (r *rollbackRun) boot() error {
	if !r.recovers {
		r.cluster.store, r.cluster.backupRetention = newObjectStore(0), backup.DefaultRetention
	}
	return r.cluster.AwaitQuiescence()
}

func (r *rollbackRun) create(ctx context.Context) error {
	// Virtual time starts where the terms of a new history count from, and real clocks are past that.
	if err := errors.Join(sleep.For(ctx, time.Minute), r.boot()); err != nil {
		return err
	}
	c := r.newClient(true)
	err := c.CreateTopics(ctx, client.Topic{Name: transferTopic, Partitions: workPartitions, Configs: r.work.tiered(nil)},
		client.Topic{Name: workTopic, Partitions: 1, Configs: r.work.tiered(nil)},
		client.Topic{Name: ledgerTopic, Partitions: 1, Configs: r.work.tiered(map[string]string{"eventstore.tags": "true"})})
	if err == nil {
		_, err = c.Queue(ledgerQueue).Declare(ctx, bareQueue(ledgerTopic))
	}
	return err
}

// write returns a step in which a new client appends events.
func (r *rollbackRun) write(count int) func(context.Context) error {
	return func(ctx context.Context) error {
		c := r.work.newClient(r.work.httpAddresses...)
		defer c.Close()
		for range count {
			if _, err := c.Stream(ledgerTopic, ledgerStream).Append(ctx, client.ExpectAny, r.nextEvent()); err != nil {
				return err
			}
		}
		if r.tiered {
			return sleep.For(ctx, coldWithin)
		}
		return nil
	}
}

func (r *rollbackRun) nextEvent() client.Event {
	r.written++
	return client.Event{ID: fmt.Sprint("event-", r.written), Source: "/simulation", Type: "booked"}
}

func (r *rollbackRun) restart(context.Context) error {
	return errors.Join(r.cluster.Stop(1), r.cluster.AwaitQuiescence())
}

// save keeps the state to which goBack returns.
func (r *rollbackRun) save(ctx context.Context) error {
	if !r.recovers {
		err := sleep.For(ctx, pointWithin)
		r.objects = r.cluster.store.copy()
		return err
	}
	err := r.cluster.Stop(1)
	r.directory = r.cluster.Disk(1).Backup(dataFolder)
	return errors.Join(err, r.cluster.AwaitQuiescence())
}

// goBack replaces the node with one that has the saved state, at the same addresses.
func (r *rollbackRun) goBack(ctx context.Context) error {
	r.cutOff.Store(true)
	if err := errors.Join(r.cluster.Stop(1), sleep.For(ctx, 10*time.Second)); err != nil {
		return err
	}
	r.cluster.Disk(1).Wipe()
	var err error
	if r.recovers {
		_, err = r.cluster.recoverFrom(1, r.directory)
	} else {
		err = r.restore(ctx)
	}
	if err != nil {
		return err
	}
	return r.boot()
}

func (r *rollbackRun) restore(ctx context.Context) error {
	from, err := backup.Open(ctx, storeClient{store: r.objects}, time.Time{})
	if err != nil {
		return err
	}
	defer r.cluster.Disk(1).Detach()
	_, err = server.Restore(ctx, from, r.cluster.restoreConfig(1))
	return err
}

// checkTransfers checks that the interrupted transaction is invisible, and that its id works again.
func (r *rollbackRun) checkTransfers(ctx context.Context) error {
	var final Final
	if err := errors.Join(r.work.transferEverywhere(ctx, interruptedID), r.work.readTransfers(ctx, &final)); err != nil {
		return err
	}
	if len(final.Transfers) != 1 || len(final.Transfers[interruptedID]) != workPartitions {
		return fmt.Errorf("SECOND HISTORY: only the new transaction should be visible, but these are: %v", final.Transfers)
	}
	return nil
}
