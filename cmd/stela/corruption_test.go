package main

import (
	"context"
	bytesof "encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

const (
	rotTopic      = "rot"
	rotPartitions = 3
	rotRecords    = 3000
)

// TestFlippedBits flips a bit on each of three nodes: in a batch, in a record's header and in an entry's rows. All records can
// be read from every leader, also after a restart, and every disk is repaired.
func TestFlippedBits(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, "--tail-bytes", "1MiB", "--read-cache-bytes", "1MiB", "--segment-bytes", "16MiB", "--scrub-rate", "64MiB")
	c.StartAll()
	c.createTopic(rotTopic, rotPartitions, nil)
	value := func(i int) string { return fmt.Sprintf("rot %06d %s", i, strings.Repeat("x", 8<<10)) }
	cl := c.client(kgo.DefaultProduceTopic(rotTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for i := range rotRecords {
		cl.Produce(ctx, kgo.StringRecord(value(i)), func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("produce: %v", err)
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	damaged := []string{
		flipRecord(t, c.Directory(1), value(500)[:10], func(at, _ int64) int64 { return at + 5000 }),
		flipRecord(t, c.Directory(2), value(1000)[:10], func(_, record int64) int64 { return record + 17 }),
		flipRecord(t, c.Directory(3), value(1500)[:10], func(_, record int64) int64 { return -record }),
	}
	readRot(t, c)
	for range 3 {
		leader := c.leader(cl, rotTopic, 0)
		c.Stop(leader)
		readRot(t, c)
		c.Start(leader)
		c.AwaitReady()
	}
	for node := 1; node <= 3; node++ {
		c.Stop(node)
	}
	c.StartAll()
	readRot(t, c)
	for _, path := range damaged {
		testcluster.Eventually(t, "a whole "+path, func(context.Context) error {
			if _, problems, status := stela(t, "", "dump", "segment", path); status != 0 {
				return errors.New(problems)
			}
			return nil
		})
	}
	// Damage that the checksum cannot correct, where the start finds it: the node joins again and copies its data.
	c.Stop(2)
	path := flipRecord(t, c.Directory(2), value(2999)[:10], func(_, record int64) int64 { return record + 17 })
	flipRecord(t, c.Directory(2), value(2999)[:10], func(_, record int64) int64 { return record + 25 })
	c.Start(2)
	c.AwaitReady()
	if said := c.Output(2).String(); !strings.Contains(said, "rejoining as a non-voter") || !strings.Contains(said, path) {
		t.Errorf("node 2 did not say why it joins the cluster again: %s", path)
	}
	c.Stop(c.leader(cl, rotTopic, 0))
	readRot(t, c)
}

// flipRecord flips a bit near a text in a node's log. place gets the offsets of the text and of its record's header, and returns
// the offset of the byte to change, or the negative offset of the record to change its last rows.
func flipRecord(t *testing.T, folder, text string, place func(at, record int64) int64) (path string) {
	t.Helper()
	path, at := findInSegments(t, folder, text)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	record := at &^ 511
	for bytesof.LittleEndian.Uint16(b[record+4:]) != 0x5e1a || int64(bytesof.LittleEndian.Uint64(b[record+8:]))&(1<<30-1) != record {
		record -= 512
	}
	where := place(at, record)
	if where < 0 {
		where = record + 64 + int64(bytesof.LittleEndian.Uint32(b[record+32:])) - 30
	}
	flip(t, path, where)
	t.Logf("changed byte %d of %s", where, filepath.Base(path))
	return path
}

// readRot reads the topic and checks that every record is there once.
func readRot(t *testing.T, c *testCluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cl := c.client(kgo.ConsumeTopics(rotTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	seen := make([]int, rotRecords)
	start, last, pause := time.Now(), time.Now(), time.Duration(0)
	for left := rotRecords; left > 0; {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%d records were not read, the first is number %d", left, slices.Index(seen, 0))
		}
		fetches.EachRecord(func(r *kgo.Record) {
			var number int
			if _, err := fmt.Sscanf(string(r.Value[:10]), "rot %d", &number); err != nil || number >= rotRecords {
				t.Fatalf("record %.20q", r.Value)
			}
			seen[number]++
			left--
		})
		pause = max(pause, time.Since(last))
		last = time.Now()
	}
	if slices.ContainsFunc(seen, func(n int) bool { return n != 1 }) {
		t.Error("a record was read twice, and another one not at all")
	}
	t.Logf("read all in %v, with %v between two answers at most", time.Since(start).Round(time.Millisecond), pause.Round(time.Millisecond))
}
