package kafka_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func (a *apiTest) fetchVersion(version int16, name string, offset int64, change func(*kmsg.FetchRequest)) *kmsg.FetchRequest {
	in := a.fetchRequest(name, offset)
	in.SetVersion(version)
	if change != nil {
		change(in)
	}
	return in
}

// When topic deletion is disabled, the error code is one that the client's version knows.
func TestDeletionDisabled(t *testing.T) {
	address := node(t, func(c *server.Config) { c.BrokerConfigs = map[string]string{"delete.topic.enable": "false"} })
	a := &apiTest{TB: t, conn: dialNode(t, address)}
	a.topic("kept")
	for version, want := range map[int16]int16{1: 42, 2: 42, 3: 73, 6: 73} {
		in := kmsg.NewPtrDeleteTopicsRequest()
		in.SetVersion(version)
		in.TopicNames, in.Topics = []string{"kept"}, []kmsg.DeleteTopicsRequestTopic{{Topic: new("kept")}}
		a.version = version
		a.code("delete", roundTrip(t, a.conn, in).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, want)
	}
}

// A fetch at the end of the log returns as soon as records are produced.
func TestFetchIsWokenByProduce(t *testing.T) {
	address := node(t)
	a := &apiTest{TB: t, conn: dialNode(t, address), version: 9}
	a.topic("woken")
	for _, offset := range []int64{10, 11, 12} {
		in := a.fetchVersion(11, "woken", offset, func(in *kmsg.FetchRequest) { in.MaxWaitMillis = 1 << 30 })
		fetching := dialNode(t, address)
		if err := write(fetching, in); err != nil {
			t.Fatal(err)
		}
		out := roundTrip(t, a.conn, produceRequest(9, "woken", batch(t, 1000, "more"))).(*kmsg.ProduceResponse)
		a.code("produce", out.Topics[0].Partitions[0].ErrorCode, 0)
		p := read(t, fetching, in).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if len(p.RecordBatches) == 0 || int64(binary.BigEndian.Uint64(p.RecordBatches)) != offset {
			t.Errorf("offset %d: %+v", offset, p)
		}
	}
}

func TestFetchWaitsForMinBytesAndMaxWait(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.topic("waits")
	start := time.Now()
	in := a.fetchVersion(11, "waits", 0, func(in *kmsg.FetchRequest) { in.MinBytes, in.MaxWaitMillis = 1<<20, 300 })
	p := roundTrip(t, a.conn, in).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if elapsed := time.Since(start); elapsed < 300*time.Millisecond || len(p.RecordBatches) == 0 {
		t.Errorf("after %s: %+v", elapsed, p)
	}
}

// Requests that are sent while a fetch waits are answered after it, and earlier ones before it.
func TestResponsesKeepRequestOrder(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.topic("mixed")
	produce := produceRequest(9, "mixed", batch(t, 1000, "more"))
	fetch := a.fetchVersion(11, "mixed", 13, func(in *kmsg.FetchRequest) { in.MaxWaitMillis = 200 })
	list := kmsg.NewPtrListOffsetsRequest()
	list.SetVersion(5)
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = "mixed"
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = -1
	topic.Partitions = append(topic.Partitions, partition)
	list.Topics = append(list.Topics, topic)
	order := []kmsg.Request{produce, produce, list, produce, fetch, produce, list, list}
	for _, in := range order {
		if err := write(a.conn, in); err != nil {
			t.Fatal(err)
		}
	}
	var ends []int64
	for _, in := range order {
		switch out := read(t, a.conn, in).(type) {
		case *kmsg.ProduceResponse:
			a.code("produce", out.Topics[0].Partitions[0].ErrorCode, 0)
		case *kmsg.ListOffsetsResponse:
			ends = append(ends, out.Topics[0].Partitions[0].Offset)
		case *kmsg.FetchResponse:
			a.code("fetch", out.Topics[0].Partitions[0].ErrorCode, 0)
		}
	}
	if len(ends) != 3 || ends[0] != 12 || ends[1] != 14 || ends[2] != 14 {
		t.Errorf("ends %v, wanted 12, 14, 14", ends)
	}
}

// Concurrent Produce requests of one connection reach the log in order.
func TestPipelinedProduceKeepsItsOrder(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.topic("pipelined")
	const requests = 500
	sent := make(chan error, 1)
	go func() {
		for range requests {
			if err := write(a.conn, produceRequest(9, "pipelined", batch(t, 1000, "more"))); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	for i := range requests {
		out := read(t, a.conn, produceRequest(9, "", nil)).(*kmsg.ProduceResponse)
		if p := out.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(10+i) {
			t.Fatalf("request %d: %+v", i, p)
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
}

func TestAcksOfNothing(t *testing.T) {
	address := node(t)
	a := &apiTest{TB: t, conn: dialNode(t, address), version: 9}
	a.topic("acks")
	none := produceRequest(9, "acks", batch(t, 1000, "unanswered"))
	none.Acks = 0
	if err := write(a.conn, none); err != nil {
		t.Fatal(err)
	}
	// The next response is that of the next request.
	out := roundTrip(t, a.conn, produceRequest(9, "acks", batch(t, 1000, "answered"))).(*kmsg.ProduceResponse)
	if p := out.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != 11 {
		t.Errorf("%+v", p)
	}
	// An error closes the connection.
	lost := dialNode(t, address)
	missing := produceRequest(9, "acks-missing", batch(t, 1000, "unanswered"))
	missing.Acks = 0
	if err := write(lost, missing); err != nil {
		t.Fatal(err)
	}
	if err := lost.SetReadDeadline(time.Now().Add(longest)); err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	if n, err := lost.Read(b[:]); n > 0 || err == nil || isTimeout(err) {
		t.Errorf("read %d bytes, %v; wanted the connection closed", n, err)
	}
}

func isTimeout(err error) bool {
	var timeout net.Error
	ok := errors.As(err, &timeout)
	return ok && timeout.Timeout()
}

// Clients get the addresses of the listener to which they are connected.
func TestSeveralListeners(t *testing.T) {
	outside := testport.Address(t)
	listeners := []server.Listener{
		{Name: "inside", Bind: "127.0.0.1:0"},
		{Name: "outside", Bind: outside, Advertised: "kafka.example.com:19092"},
		{Name: "everywhere", Bind: "0.0.0.0:0"},
	}
	addresses := nodeAddresses(t, func(c *server.Config) { c.Kafka, c.Insecure = listeners, true })
	_, port, err := net.SplitHostPort(addresses["everywhere"])
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ dial, want string }{
		{addresses["inside"], addresses["inside"]},
		{outside, "kafka.example.com:19092"},
		{net.JoinHostPort("127.0.0.1", port), net.JoinHostPort("127.0.0.1", port)},
		{net.JoinHostPort("127.0.0.2", port), net.JoinHostPort("127.0.0.2", port)},
	} {
		out := roundTrip(t, dialNode(t, c.dial), kmsg.NewPtrMetadataRequest()).(*kmsg.MetadataResponse)
		if len(out.Brokers) != 1 || fmt.Sprintf("%s:%d", out.Brokers[0].Host, out.Brokers[0].Port) != c.want {
			t.Errorf("through %s: %+v, wanted %s", c.dial, out.Brokers, c.want)
		}
	}
}

// The node releases the connection of a client that disconnects while its fetch waits.
func TestClientLeavesWhileItsFetchWaits(t *testing.T) {
	cluster := testcluster.Embedded(t, 1)
	awaitConnections := func(count int) {
		t.Helper()
		line := fmt.Sprintf("\nstela_kafka_connections %d\n", count)
		cluster.Eventually(strings.TrimSpace(line), func(ctx context.Context) error {
			page, err := testcluster.Get(ctx, cluster.Security, cluster.HTTP(1)+"/metrics")
			if err == nil && !strings.Contains(string(page), line) {
				return errors.New("the metric has another value")
			}
			return err
		})
	}
	a := &apiTest{TB: t, conn: dialNode(t, cluster.Kafka(1)), version: 9}
	a.topic("left")
	if err := write(a.conn, a.fetchVersion(11, "left", 10, func(in *kmsg.FetchRequest) { in.MaxWaitMillis = 1 << 30 })); err != nil {
		t.Fatal(err)
	}
	awaitConnections(1)
	if err := a.conn.Close(); err != nil {
		t.Fatal(err)
	}
	awaitConnections(0)
}
