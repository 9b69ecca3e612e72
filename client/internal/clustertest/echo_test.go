package clustertest

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/echo"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// A watchedConn calls onRead with the size of what it has received, and is closed instead if that returns false.
type watchedConn struct {
	net.Conn
	onRead func(bytes int) bool
}

func (c watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.onRead(n) {
		c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// watchedClient returns a client whose connections are watchedConns.
func watchedClient(t *testing.T, config client.Config, readers *client.Readers, onRead func(int) bool) *client.Client {
	dial := config.Dial
	config.Readers, config.Dial = readers, func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return watchedConn{conn, onRead}, nil
	}
	c := must(client.New(config))
	t.Cleanup(c.Close)
	return c
}

func keepAll(int) bool { return true }

// openReader reads the topic "t" from its start, and returns once its fetches are waiting.
func openReader(t *testing.T, c *client.Client, partitions int) *client.Reader {
	reader := must(c.Reader(client.ReaderConfig{From: client.Offsets{"t": make([]int64, partitions)}, ReadCommitted: true, Markers: true}))
	t.Cleanup(reader.Close)
	time.Sleep(echo.MaxDelay)
	return reader
}

// pollFor returns what a reader gets within some time, by partition.
func pollFor(t *testing.T, reader *client.Reader, limit int, within time.Duration) (records []client.Record) {
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	for ctx.Err() == nil {
		polled, err := reader.Poll(ctx, limit)
		if err != nil && ctx.Err() == nil || limit > 0 && len(polled) > limit {
			t.Errorf("%d records, limit %d: %v", len(polled), limit, err)
			break
		}
		records = append(records, polled...)
	}
	slices.SortStableFunc(records, func(a, b client.Record) int { return int(a.Partition - b.Partition) })
	return records
}

func twoEvents(id int) []client.Event {
	return []client.Event{
		{ID: fmt.Sprint("a", id), Type: "x", Source: "/s", Data: []byte("1"), Time: time.Now().Add(-time.Minute), Extensions: []client.Attribute{{Name: "n"}}},
		{ID: fmt.Sprint("b", id), Type: "y", Source: "/s"},
	}
}

// TestEcho checks when a waiting reader gets an append without a fetch, and that it gets what a fetch would return.
func TestEcho(t *testing.T) {
	for _, test := range []struct {
		name, timestamps string
		isShared, echoes bool
	}{
		{"own append", "CreateTime", true, true},
		{"another process", "CreateTime", false, false},
		{"the server's time", "LogAppendTime", true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				config, readers := testcluster.NewVirtual(t, 1).ClientConfig(), &client.Readers{}
				var fetched atomic.Bool
				reading := watchedClient(t, config, readers, func(int) bool { fetched.Store(true); return true })
				if !test.isShared {
					readers = nil
				}
				writing := watchedClient(t, config, readers, keepAll)
				configs := map[string]string{"eventstore.enable": "true", "message.timestamp.type": test.timestamps}
				if err := writing.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1, Configs: configs}); err != nil {
					t.Fatal(err)
				}
				reader := openReader(t, reading, 1)
				fetched.Store(false)
				for id := range 2 {
					must(writing.Stream("t", "k").Append(t.Context(), client.ExpectAny, twoEvents(id)...))
				}
				got := pollFor(t, reader, 3, echo.MaxDelay/2)
				if fetched.Load() == test.echoes {
					t.Errorf("a fetch has returned: %t", fetched.Load())
				}
				if again := pollFor(t, reader, 0, echo.MaxDelay); len(again) > 0 || !fetched.Load() {
					t.Errorf("%d more records, and a fetch has returned: %t", len(again), fetched.Load())
				}
				if want := pollFor(t, openReader(t, reading, 1), 0, time.Second); len(got) != 4 || !reflect.DeepEqual(got, want) {
					t.Errorf("got %+v, want %+v", got, want)
				}
			})
		})
	}
}

// TestNoEchoFromAnotherTopic appends to a topic that has replaced the reader's, at the offset that the reader waits for.
func TestNoEchoFromAnotherTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := watchedClient(t, testcluster.NewVirtual(t, 1).ClientConfig(), nil, keepAll)
		create(t, c, "t", 1)
		reader := openReader(t, c, 1)
		if err := c.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		create(t, c, "t", 1)
		must(c.Stream("t", "k").Append(t.Context(), client.ExpectAny, twoEvents(0)...))
		ctx, cancel := context.WithTimeout(t.Context(), echo.MaxDelay/10)
		defer cancel()
		if records, err := reader.Poll(ctx, 0); len(records) > 0 || err == nil {
			t.Errorf("got %+v and %v", records, err)
		}
	})
}

// TestEchoesUnderFaults has a reader's own client and another one append, while responses are lost and each node is
// cut off in turn. The reader must get exactly the log.
func TestEchoesUnderFaults(t *testing.T) {
	const partitions, writers, appends = 3, 4, 40
	bubble.Test(t, func(t *testing.T) {
		cluster, readers := testcluster.NewVirtual(t, 3), &client.Readers{}
		cluster.Pipes.SetLatency(time.Millisecond) // franz-go repeats some failed fetches without a pause, which would stop virtual time.
		var reads atomic.Int64
		reading := watchedClient(t, cluster.ClientConfig(), readers, keepAll)
		own := watchedClient(t, cluster.ClientConfig(), readers, func(int) bool { return reads.Add(1)%23 != 0 })
		create(t, reading, "t", partitions)
		reader := openReader(t, reading, partitions)
		var running sync.WaitGroup
		for writer, c := range [writers]*client.Client{own, own, own, watchedClient(t, cluster.ClientConfig(), nil, keepAll)} {
			running.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(writer)))
				for id := range appends {
					time.Sleep(time.Duration(random.IntN(4)) * 200 * time.Millisecond)
					if _, err := c.Stream("t", fmt.Sprint(writer, "-", id)).Append(t.Context(), client.ExpectNone, twoEvents(id)...); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Go(func() {
			for node := 1; node <= cluster.Size; node++ {
				time.Sleep(3 * time.Second)
				cluster.Isolate(node)
				time.Sleep(2 * time.Second)
				cluster.Pipes.UnblockAll()
			}
		})
		got := pollFor(t, reader, 3, time.Minute)
		running.Wait()
		if want := pollFor(t, openReader(t, reading, partitions), 0, time.Second); len(got) != 2*writers*appends || !reflect.DeepEqual(got, want) {
			t.Errorf("the reader got %d records, which differ from the %d of the log or the %d appended", len(got), len(want), 2*writers*appends)
		}
	})
}
