package clients

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	copyFrom, copyTo = "originals", "copies"
	copiers          = 2
	perTransaction   = 750
	copyPause        = 300 * time.Millisecond // after each transaction, so that there is time to kill
	// copierVariable makes this program a copier instead of running tests, see runCopier. Its value is the copier's transactional id.
	copierVariable = "STELA_TEST_COPIER"
)

// TestCopying copies records from topic to topic in transactions, while nodes and copiers are killed. No record may be lost or copied twice.
func TestCopying(t *testing.T) {
	covers(t, "franz-go", "copying exactly once while nodes and copiers are killed")
	ownCluster(t)
	records, rounds := 20_000, 1
	if *suites {
		records, rounds = 100_000, 3
	}
	c := startNodes(t)
	t.Run("versions", func(t *testing.T) { keepVersions(t, c) })
	for round := range rounds {
		t.Run(strconv.Itoa(round+1), func(t *testing.T) { copyRecords(t, c, records) })
	}
}

// keepVersions kills nodes and expects the first answer of each to offer all APIs again. Clients remember it.
func keepVersions(t *testing.T, c *testcluster.Cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	versions := func(address string) (int, error) {
		cl := franz(t, kgo.SeedBrokers(address))
		defer cl.Close()
		response, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, cl)
		if err != nil {
			return 0, err
		}
		return len(response.ApiKeys), nil
	}
	for node, address := range c.Brokers() {
		before, err := versions(address)
		if err != nil {
			t.Fatal(err)
		}
		c.Kill(node + 1)
		c.Start(node + 1)
		after := 0
		eventually(ctx, t, "the node answers", func() (bool, error) {
			after, err = versions(address)
			return err == nil, err
		})
		if after != before {
			t.Errorf("node %d served %d APIs after its start, and %d before", node+1, after, before)
		}
		c.AwaitReady()
	}
}

// copyRecords is one round.
func copyRecords(t *testing.T, c *testcluster.Cluster, records int) {
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	seeds := kgo.SeedBrokers(c.Brokers()...)
	cl := franz(t, seeds)
	admin := kadm.NewClient(cl)
	from, to := unique(copyFrom), unique(copyTo)
	if _, err := admin.CreateTopics(ctx, 4, 3, nil, from, to); err != nil {
		t.Fatal(err)
	}
	produceNumbered(ctx, t, cl, from, records, records, 0)

	var running [copiers]*exec.Cmd
	start := func(i int) {
		running[i] = exec.CommandContext(ctx, os.Args[0])
		running[i].Env = append(os.Environ(), copierVariable+"="+fmt.Sprint(to, "-", i), "BROKERS="+bootstrap(c), "FROM="+from, "TO="+to)
		running[i].Stderr = os.Stderr
		if _, err := running[i].StdinPipe(); err != nil { // its end tells the copier that this test has ended
			t.Error(err)
		}
		if err := running[i].Start(); err != nil {
			t.Error(err)
		}
	}
	kill := func(i int) {
		_ = running[i].Process.Kill()
		_ = running[i].Wait() // fails for the signal
	}
	for i := range copiers {
		start(i)
	}
	stop := restartInTurn(c, 5*time.Second, c.Kill)
	killed := 0
	eventually(ctx, t, "everything is copied", func() (bool, error) {
		select {
		case <-time.After(4 * time.Second):
		case <-ctx.Done():
			return false, ctx.Err()
		}
		kill(killed % copiers)
		start(killed % copiers)
		killed++
		lags, err := admin.Lag(ctx, from)
		if err != nil {
			return false, err
		}
		if left := lags[from].Lag.Total(); left > 0 || len(lags[from].Lag[from]) < 4 {
			return false, fmt.Errorf("%d records are left", left)
		}
		return true, nil
	})
	t.Logf("nodes were killed %d times, and copiers %d times", stop(), killed)
	if t.Failed() {
		logCopying(t, admin, from)
	}
	for i := range copiers {
		kill(i)
	}

	// What the killed copiers left open is aborted when its time is over.
	eventually(ctx, t, "all transactions have ended", func() (bool, error) {
		ends, err := admin.ListEndOffsets(ctx, to)
		if err != nil {
			return false, err
		}
		stable, err := admin.ListCommittedOffsets(ctx, to)
		return err == nil && slices.EqualFunc(ends.Offsets().Sorted(), stable.Offsets().Sorted(), func(a, b kadm.Offset) bool { return a.At == b.At }), err
	})
	copied := readTopic(ctx, t, to, kgo.ReadCommitted(), seeds)
	if different := len(slices.Compact(slices.Clone(copied))); different != records || len(copied) != records {
		t.Errorf("%d records became %d, of which %d are different", records, len(copied), different)
	}
}

// logCopying logs where copying got stuck.
func logCopying(t *testing.T, admin *kadm.Client, group string) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	lags, err := admin.Lag(ctx, group)
	t.Logf("the group: %+v, %v", lags[group], err)
	transactions, err := admin.DescribeTransactions(ctx)
	t.Logf("transactions: %+v, %v", transactions, err)
}

// runCopier copies from topic to topic until it is killed. As a static member of its group, its successor goes on without a pause.
func runCopier(id string) error {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	s, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Getenv("BROKERS"), ",")...), kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Second),
		kgo.ConsumerGroup(os.Getenv("FROM")), kgo.ConsumeTopics(os.Getenv("FROM")), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.InstanceID(id), kgo.DefaultProduceTopic(os.Getenv("TO")),
	)
	if err != nil {
		return err
	}
	defer s.Close()
	for ctx := context.Background(); ; {
		fetches := s.PollRecords(ctx, perTransaction)
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { s.Produce(ctx, kgo.KeyStringRecord(string(r.Key), string(r.Value)), nil) })
		if _, err := s.End(ctx, kgo.TryCommit); err != nil {
			return err
		}
		<-time.After(copyPause)
	}
}
