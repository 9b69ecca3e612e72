package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

var testCluster = [16]byte{0xc1}

// lines counts log messages by text.
type lines struct {
	slog.Handler
	mu    sync.Mutex // guards count
	count map[string]int
}

func (l *lines) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Level >= slog.LevelWarn {
		l.count[r.Message]++
	}
	return nil
}

func (l *lines) Enabled(context.Context, slog.Level) bool { return true }

func (l *lines) of(message string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count[message]
}

type testEndpoint struct {
	*Endpoint
	lines *lines
	pool  *frame.Pool
}

func testPeer(node int32) Peer { return Peer{Node: node, Incarnation: [16]byte{byte(node), 1}} }

func newEnd(t *testing.T, pipes *network.Pipes, node int32, cluster [16]byte, setup func(*Endpoint)) *testEndpoint {
	t.Helper()
	l := &lines{Handler: slog.DiscardHandler, count: map[string]int{}}
	pool := frame.NewPool(0)
	e := New(Config{
		Self: testPeer(node), Peers: map[int32]string{1: "node1:1", 2: "node2:1"}, Pool: pool,
		Network: pipes.Host(fmt.Sprintf("node%d", node)), Logger: slog.New(l), Timeout: time.Second,
	}, cluster)
	if setup != nil {
		setup(e)
	}
	if err := e.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, s := range e.shards {
			s.Close()
		}
		if err := e.Close(); err != nil {
			t.Errorf("close node %d: %v", node, err)
		}
	})
	return &testEndpoint{e, l, pool}
}

// testShard returns a shard whose entries have the payloads returned by payload.
func (e *testEndpoint) testShard(payload func(record.Index) []byte) *Shard {
	s := e.Shard(ShardConfig{
		Number: 1,
		Pin: func(i record.Index, term record.Term, kind raft.LogType) (Entry, error) {
			return Entry{Index: uint64(i), Term: uint64(term), Kind: kind, Payload: payload(i)}, nil
		},
		EntriesAfter: func(record.Index, record.Term) iter.Seq[[]*raft.Log] { return func(func([]*raft.Log) bool) {} },
		Commit:       func(i record.Index) record.Index { return i },
		DiskStalled:  func() bool { return false },
	})
	return s
}

// respondAll answers appends in place of Raft until the shard is closed.
func respondAll(s *Shard, response func(*raft.AppendEntriesRequest) *raft.AppendEntriesResponse) {
	s.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil) })
	for {
		select {
		case rpc := <-s.Consumer():
			if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				rpc.Respond(response(r), nil)
				continue
			}
			rpc.Respond(&raft.RequestVoteResponse{Term: 9, Granted: true}, nil)
		case <-s.closed:
			return
		}
	}
}

func request(first, count int) *raft.AppendEntriesRequest {
	r := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: uint64(first - 1), PrevLogTerm: 3, LeaderCommitIndex: 1}
	for i := range count {
		r.Entries = append(r.Entries, &raft.Log{Index: uint64(first + i), Term: 3, Type: raft.LogCommand})
	}
	return r
}

func TestAppendsArrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		payload := func(i record.Index) []byte { return command(strings.Repeat("x", int(i)*1000), 3) }
		from, to := one.testShard(payload), two.testShard(nil)
		var got []int
		requests := 0
		go respondAll(to, func(r *raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			requests++
			if len(got) > 0 && r.PrevLogEntry != uint64(len(got)) {
				t.Errorf("previous entry %d after %d", r.PrevLogEntry, len(got))
			}
			for _, l := range r.Entries {
				if !bytes.Equal(l.Data, payload(record.Index(l.Index))) {
					t.Errorf("entry %d differs", l.Index)
				}
				got = append(got, int(l.Index))
			}
			return &raft.AppendEntriesResponse{Term: 3, LastLog: uint64(len(got)), Success: true}
		})
		id := testPeer(2).ServerID()
		var response raft.AppendEntriesResponse
		if err := from.AppendEntries(id, "", request(1, 100), &response); err != nil || !response.Success || response.LastLog != 100 {
			t.Fatalf("append: %v, %+v", err, response)
		}
		if len(got) != 100 || requests < 5 {
			t.Errorf("%d entries in %d messages: 5 MB are to be split", len(got), requests)
		}
		if from.Match(id) != 100 {
			t.Errorf("match %d", from.Match(id))
		}
		if _, err := from.conn(id, classControl, time.Second); err != nil { // A heartbeat does not wait for it.
			t.Fatal(err)
		}
		if err := from.AppendEntries(id, "", &raft.AppendEntriesRequest{Term: 3}, &response); err != nil {
			t.Errorf("heartbeat: %v", err)
		}
		other := Peer{Node: 2, Incarnation: [16]byte{99}}
		if err := from.AppendEntries(other.ServerID(), "", request(1, 1), &response); !errors.Is(err, errOtherIncarnation) {
			t.Errorf("append to another incarnation of the node: %v", err)
		}
		var vote raft.RequestVoteResponse
		if err := from.RequestVote(id, "", &raft.RequestVoteRequest{Term: 9}, &vote); err != nil || !vote.Granted || vote.Term != 9 {
			t.Errorf("vote: %v, %+v", err, vote)
		}
		two.endShard(to)
		if err := from.AppendEntries(id, "", request(101, 1), &response); err == nil || !strings.Contains(err.Error(), "does not run") {
			t.Errorf("append to a shard that has ended: %v", err)
		}
		if held := two.pool.Bytes(); held > 3<<20 {
			t.Errorf("%d bytes of frames are held", held)
		}
	})
}

// endShard closes a shard as its instance does.
func (e *testEndpoint) endShard(s *Shard) { s.Close() }

func TestLargestEntry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		large := command(strings.Repeat("x", 33<<20), 3)
		from, to := one.testShard(func(record.Index) []byte { return large }), two.testShard(nil)
		go respondAll(to, func(r *raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			return &raft.AppendEntriesResponse{Success: len(r.Entries) == 1 && len(r.Entries[0].Data) == len(large)}
		})
		var response raft.AppendEntriesResponse
		if err := from.AppendEntries(testPeer(2).ServerID(), "", request(1, 2), &response); err != nil || !response.Success {
			t.Errorf("append: %v, %+v", err, response)
		}
	})
}

// TestPipelineEndsAfterRejection rejects an append while others are in flight. Raft's own transport would block
// forever.
func TestPipelineEndsAfterRejection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from, to := one.testShard(func(record.Index) []byte { return command("x", 3) }), two.testShard(nil)
		go respondAll(to, func(r *raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			return &raft.AppendEntriesResponse{Success: r.PrevLogEntry < 5}
		})
		var first raft.AppendEntriesResponse
		if err := from.AppendEntries(testPeer(2).ServerID(), "", request(1, 1), &first); err != nil {
			t.Fatal(err)
		}
		p, err := from.AppendEntriesPipeline(testPeer(2).ServerID(), "")
		if err != nil {
			t.Fatal(err)
		}
		failed := 0
		for i := range 100 { // the responses are not read
			if _, err := p.AppendEntries(request(2+i, 1), new(raft.AppendEntriesResponse)); err != nil {
				failed++
			}
		}
		if most := 5 + maxInFlightMessages; 100-failed > most { // five are answered, and a whole window may be in flight after that
			t.Errorf("%d of 100 appends did not fail, at most %d could", 100-failed, most)
		}
		if from.Match(testPeer(2).ServerID()) != 5 {
			t.Errorf("match %d", from.Match(testPeer(2).ServerID()))
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestPipelineEndsWithConnection checks that Raft is notified before it sends the next request.
func TestPipelineEndsWithConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from := one.testShard(nil)
		two.testShard(nil)
		if _, err := from.conn(testPeer(2).ServerID(), classBulk, time.Second); err != nil {
			t.Fatal(err)
		}
		p, err := from.AppendEntriesPipeline(testPeer(2).ServerID(), "")
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		pipes.Crash("node2")
		if f := <-p.Consumer(); f.Response().Success || f.Response().Term > 0 {
			t.Errorf("last response %+v", f.Response())
		}
		if elapsed := time.Since(start); elapsed > 10*time.Millisecond {
			t.Errorf("Raft was notified after %v", elapsed)
		}
		if _, err := p.AppendEntries(request(1, 1), new(raft.AppendEntriesResponse)); !errors.Is(err, errPipelineBroken) {
			t.Errorf("append to a pipeline without a connection: %v", err)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestDeadConnectionIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from, to := one.testShard(func(record.Index) []byte { return command("x", 3) }), two.testShard(nil)
		go respondAll(to, func(*raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			return &raft.AppendEntriesResponse{Success: true}
		})
		id := testPeer(2).ServerID()
		var response raft.AppendEntriesResponse
		if err := from.AppendEntries(id, "", request(1, 1), &response); err != nil {
			t.Fatal(err)
		}
		if _, err := from.conn(id, classControl, time.Second); err != nil {
			t.Fatal(err)
		}
		pipes.Block("node1", "node2")
		start := time.Now()
		if err := from.AppendEntries(id, "", &raft.AppendEntriesRequest{Term: 3}, &response); !errors.Is(err, ErrTimeout) {
			t.Errorf("heartbeat over a dead connection: %v", err)
		}
		if elapsed := time.Since(start); elapsed > 2*time.Second {
			t.Errorf("it took %v", elapsed)
		}
		if err := from.AppendEntries(id, "", request(2, 1), &response); !errors.Is(err, ErrTimeout) {
			t.Errorf("append over a dead connection: %v", err)
		}
		pipes.UnblockAll()
		if err := from.AppendEntries(id, "", request(2, 1), &response); err != nil || !response.Success {
			t.Errorf("append after it healed: %v", err)
		}
	})
}

func TestCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one := newEnd(t, pipes, 1, testCluster, nil)
		var working atomic.Int32
		newEnd(t, pipes, 2, testCluster, func(e *Endpoint) {
			e.Handle(1, false, func(_ context.Context, from Peer, request []byte) ([]byte, error) {
				return append(request, fmt.Sprint(" from ", from.Node)...), nil
			})
			e.Handle(2, false, func(context.Context, Peer, []byte) ([]byte, error) { return nil, errors.New("my reason") })
			e.Handle(3, false, func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) {
				working.Add(1)
				<-ctx.Done()
				return nil, ctx.Err()
			})
			e.Handle(4, false, func(context.Context, Peer, []byte) ([]byte, error) { return make([]byte, MaxCall+1), nil })
		})
		ctx := t.Context()
		if b, err := one.Call(ctx, 2, 1, []byte("hello")); err != nil || string(b) != "hello from 1" {
			t.Errorf("%q, %v", b, err)
		}
		large := bytes.Repeat([]byte("x"), MaxCall-10)
		if b, err := one.Call(ctx, 2, 1, large); err != nil || len(b) != len(large)+7 {
			t.Errorf("%d bytes, %v", len(b), err)
		}
		var remote *RemoteError
		if _, err := one.Call(ctx, 2, 2, nil); !errors.As(err, &remote) || remote.Text != "my reason" {
			t.Errorf("error of the handler: %v", err)
		}
		if _, err := one.Call(ctx, 2, 4, nil); !errors.As(err, &remote) {
			t.Errorf("too large an answer: %v", err)
		}
		if _, err := one.Call(ctx, 2, 1, make([]byte, MaxCall+1)); !errors.Is(err, record.ErrTooLarge) {
			t.Errorf("too large a request: %v", err)
		}
		if _, err := one.Call(ctx, 2, 99, nil); !errors.As(err, &remote) {
			t.Errorf("no handler: %v", err)
		}
		if _, err := one.Call(ctx, 7, 1, nil); !errors.Is(err, ErrUnreachable) {
			t.Errorf("no such node: %v", err)
		}
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var all sync.WaitGroup
		var busy atomic.Int32
		for range maxConcurrentCalls + 5 {
			all.Go(func() {
				_, err := one.Call(short, 2, 3, nil)
				if errors.As(err, new(*RemoteError)) {
					busy.Add(1)
				} else if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("call that takes too long: %v", err)
				}
			})
		}
		all.Wait()
		if working.Load() != maxConcurrentCalls || busy.Load() < 5 {
			t.Errorf("%d at once, %d refused", working.Load(), busy.Load())
		}
		pipes.Crash("node2")
		if _, err := one.Call(ctx, 2, 1, nil); !errors.Is(err, ErrUnreachable) {
			t.Errorf("call of a crashed node: %v", err)
		}
	})
}

// handshakeAs dials node 1, sends b and returns the handshake of the response.
func handshakeAs(t *testing.T, pipes *network.Pipes, b []byte) (handshake, error) {
	t.Helper()
	conn, err := pipes.Host("node2").Dial(t.Context(), "node1:1")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(b); err != nil {
		t.Fatal(err)
	}
	response, err := readHandshake(conn)
	if err != nil || response.reason == accepted {
		return response, err
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a refused connection stays open: %v", err)
	}
	return response, nil
}

func TestHandshake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one := newEnd(t, pipes, 1, testCluster, nil)
		good := handshake{class: classBulk, cluster: testCluster, node: 2, target: 1, incarnation: [16]byte{7}}
		cases := []struct {
			name   string
			change func(*handshake)
			want   rejectReason
		}{
			{"good", func(*handshake) {}, accepted},
			{"no cluster yet", func(h *handshake) { h.cluster = [16]byte{} }, accepted},
			{"another cluster", func(h *handshake) { h.cluster = [16]byte{1} }, otherCluster},
			{"for another node", func(h *handshake) { h.target = 3 }, otherNode},
			{"of an unknown node", func(h *handshake) { h.node = 9 }, unknownNode},
			{"of the same directory", func(h *handshake) { h.incarnation = testPeer(1).Incarnation }, sameFolder},
		}
		refused := 0
		for _, c := range cases {
			h := good
			c.change(&h)
			response, err := handshakeAs(t, pipes, h.bytes())
			if err != nil || response.reason != c.want {
				t.Errorf("%s: %v, %v", c.name, response.reason, err)
			}
			if c.want != accepted {
				refused++
			}
		}
		version := good.bytes()
		version[8], version[10] = 2, 3
		sealed := append(version[:60:60], 0, 0, 0, 0)
		copy(sealed[60:], sum(version[:60]))
		if response, err := handshakeAs(t, pipes, sealed); err != nil || response.reason != otherVersion {
			t.Errorf("another version: %v, %v", response.reason, err)
		}
		for _, garbage := range [][]byte{bytes.Repeat([]byte{0}, 64), []byte("GET / HTTP/1.1\r\nHost: stela.example.org:33145\r\nAccept: */*\r\n\r\n....")} {
			if _, err := handshakeAs(t, pipes, garbage); err == nil {
				t.Errorf("garbage was answered: %.10q", garbage)
			}
		}
		time.Sleep(time.Second)
		if n := one.lines.of("rejected cluster connection"); n != refused+3 {
			t.Errorf("%d lines in the log, wanted %d", n, refused+3)
		}
	})
}

func sum(b []byte) []byte {
	c := record.Castagnoli(0, b)
	return []byte{byte(c), byte(c >> 8), byte(c >> 16), byte(c >> 24)}
}

// TestSilentAndGarbage tests connections without a handshake and with invalid data after a valid one.
func TestSilentAndGarbage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one := newEnd(t, pipes, 1, testCluster, nil)
		dial := func() net.Conn {
			conn, err := pipes.Host("node2").Dial(t.Context(), "node1:1")
			if err != nil {
				t.Fatal(err)
			}
			return conn
		}
		silent := dial()
		start := time.Now()
		if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || time.Since(start) > 2*handshakeTimeout {
			t.Errorf("a silent connection ended after %v: %v", time.Since(start), err)
		}
		good := handshake{class: classBulk, cluster: testCluster, node: 2, target: 1, incarnation: [16]byte{7}}
		valid := samples(t)
		for i, garbage := range [][]byte{
			bytes.Repeat([]byte{0}, 100),
			bytes.Repeat([]byte{0xff}, 100),
			append(bytes.Clone(valid[6]), 1, 2, 3), // an incomplete message
			valid[4],                               // an unexpected response
		} {
			conn := dial()
			if _, err := conn.Write(good.bytes()); err != nil {
				t.Fatal(err)
			}
			if _, err := readHandshake(conn); err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Write(garbage); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			_, err := io.Copy(io.Discard, conn)
			limit := time.Second
			if i == 2 { // the rest is awaited until the timeout
				limit = messageTimeout
			}
			if err != nil || time.Since(start) > limit {
				t.Errorf("garbage %d: ended after %v: %v", i, time.Since(start), err)
			}
			_ = conn.Close()
		}
		if n := one.lines.of("closing cluster connection"); n != 4 {
			t.Errorf("%d lines in the log, wanted 4", n)
		}
	})
}
