package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestDeleteIndex deletes the index of each node in turn. It is rebuilt from the log, and clients see the same data as before.
func TestDeleteIndex(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprintf("nodes=%d", nodes), func(t *testing.T) {
			c := newTestCluster(t, nodes, "--heartbeat", "5s") // no elections except after restarts
			c.StartAll()
			fillCluster(t, c)
			before := digestOf(t, c)
			for node := 1; node <= nodes; node++ {
				c.Stop(node)
				folder := filepath.Join(c.Directory(node), "index")
				entries, err := os.ReadDir(folder)
				if err != nil || len(entries) == 0 {
					t.Fatalf("nothing to delete in %s: %v", folder, err)
				}
				if err := os.RemoveAll(folder); err != nil {
					t.Fatal(err)
				}
				c.Start(node)
				c.AwaitReady()
			}
			after := digestOf(t, c)
			t.Logf("digest before %s, after %s", before, after)
			if before != after {
				t.Error("the digests differ")
			}
		})
	}
}

// fillCluster writes data for every kind of rows in the index.
func fillCluster(t *testing.T, c *testCluster) {
	t.Helper()
	enabled, retention := "true", "86400000"
	c.createTopic("orders", 4, map[string]*string{"retention.ms": &retention})
	c.createTopic("ledger", 2, map[string]*string{"eventstore.enable": &enabled})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cl := c.client(kgo.DefaultProduceTopic("orders"))
	for i := range 2000 {
		record := kgo.KeyStringRecord(fmt.Sprintf("k%d", i%37), fmt.Sprintf("value %d", i))
		record.Headers = []kgo.RecordHeader{{Key: "number", Value: fmt.Append(nil, i)}}
		cl.Produce(ctx, record, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("produce: %v", err)
			}
		})
		if i%500 == 0 {
			if err := cl.Flush(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	mustStela(t, "", "consume", "orders", "-b", c.Kafka(1), "--group", "audit", "-n", "1000")
	for version := range 5 {
		expect := "none"
		if version > 0 {
			expect = fmt.Sprint(version - 1)
		}
		mustStela(t, "", "stream", "append", "ledger", "acct-1", "--http", c.HTTP(1), "--expect", expect, "-d", fmt.Sprintf(`{"n":%d}`, version))
	}
}

// digestOf hashes everything that clients can see of the test's topics, groups and streams.
func digestOf(t *testing.T, c *testCluster) string {
	t.Helper()
	adm := kadm.NewClient(c.client())
	digest := ""
	testcluster.Eventually(t, "a digest", func(ctx context.Context) error {
		hash := sha256.New()
		err := errors.Join(hashTopics(ctx, hash, adm), hashGroup(ctx, hash, adm))
		digest = fmt.Sprintf("%x", hash.Sum(nil)[:8])
		return err
	})
	hash := sha256.New()
	for _, topic := range digestedTopics() {
		out := mustStela(t, "", "consume", topic, "-b", c.Kafka(1), "--from-beginning", "--exit", "-f", `%p %o %d %k %v %h\n`)
		lines := slices.Sorted(slices.Values(strings.Split(out, "\n")))
		fmt.Fprintln(hash, topic, len(lines), lines)
	}
	fmt.Fprintln(hash, mustStela(t, "", "stream", "read", "ledger", "acct-1", "--http", c.HTTP(1), "-o", "json"))
	return digest + fmt.Sprintf("%x", hash.Sum(nil)[:8])
}

func digestedTopics() []string { return []string{"ledger", "orders"} }

func hashTopics(ctx context.Context, hash io.Writer, adm *kadm.Client) error {
	topics := digestedTopics()
	details, err := command.DescribeTopics(ctx, adm, topics)
	if err != nil {
		return err
	}
	for _, detail := range details {
		fmt.Fprintln(hash, detail.Topic, detail.ID, len(detail.Partitions))
	}
	configs, err := adm.DescribeTopicConfigs(ctx, topics...)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		config, err := configs.On(topic, nil)
		if err = errors.Join(err, config.Err); err != nil {
			return err
		}
		for _, setting := range config.Configs {
			fmt.Fprintln(hash, topic, setting.Key, setting.MaybeValue(), setting.Source)
		}
		byTime, err := cli.ListOffsets(ctx, command.OffsetsAfter(adm, 0), topic)
		if err != nil {
			return err
		}
		for _, offset := range byTime.Offsets().Sorted() {
			fmt.Fprintln(hash, topic, offset.Partition, offset.At)
		}
	}
	return nil
}

func hashGroup(ctx context.Context, hash io.Writer, adm *kadm.Client) error {
	committed, err := adm.FetchOffsets(ctx, "audit")
	if err = errors.Join(err, committed.Error()); err != nil {
		return err
	}
	sum := int64(0)
	for _, offset := range committed.Offsets().Sorted() {
		sum += offset.At
		fmt.Fprintln(hash, offset.Topic, offset.Partition, offset.At, offset.Metadata)
	}
	if sum != 1000 {
		return fmt.Errorf("the group's offsets add up to %d, want 1000", sum)
	}
	return nil
}
