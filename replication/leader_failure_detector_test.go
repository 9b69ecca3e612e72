package replication

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

var silenceRuns = flag.Int("silences", 60, "number of leaders that TestSuspendedLeader suspends")

// TestSuspendedLeader suspends leaders, with open connections, at any time between two heartbeats. In about one
// of ten thousand cases, Raft's random timers expire on both followers within the latency of a message. Both
// then become candidates, neither gets the other's vote, and a second election is needed, which shows in the
// terms. Only such a case may take longer, and only once.
func TestSuspendedLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		random := rand.New(rand.NewPCG(5, 6))
		want := c.fill(1, "before", 3, nil)
		c.agree(1, want)
		var gaps []time.Duration
		split := 0
		for i := range *silenceRuns {
			if i%5 == 4 {
				c.pipes.SetLatency(time.Duration(random.IntN(5)) * time.Millisecond)
			}
			pass(time.Second + time.Duration(random.IntN(1000))*time.Millisecond)
			old := c.leader(1)
			for _, n := range c.nodes {
				if n.node.Group(1).IsLeaderSilent() {
					t.Errorf("silence %d: a leader that is heard is silent to node %d", i, n.number)
				}
			}
			term := old.node.Group(1).currentInstance().raft.CurrentTerm()
			c.isolate(old.number, true)
			start := time.Now()
			pass(defaultHeartbeat * 11 / 20)
			if other := c.nodes[old.number%3+1].node.Group(1); !other.IsLeaderSilent() && other.Leader().Node == old.number {
				t.Errorf("silence %d: a leader that is not heard is not silent", i)
			}
			eventually(t, "another leader", 5*time.Second, func() error {
				for _, n := range c.nodes {
					if n != old && n.node.Group(1).currentInstance().raft.State() == raft.Leader {
						return nil
					}
				}
				return errors.New("no leader")
			})
			elapsed := time.Since(start)
			gaps = append(gaps, elapsed)
			if limit := defaultHeartbeat + 200*time.Millisecond; elapsed > limit {
				now := c.leader(1).node.Group(1).currentInstance().raft.CurrentTerm()
				if split++; now < term+2 || split > 1 || elapsed > 4*defaultHeartbeat {
					t.Errorf("silence %d: another leader after %v, wanted at most %v; term %d after %d", i, elapsed, limit, now, term)
				}
			}
			want = c.fill(1, fmt.Sprint("without-", i), 2, want)
			if now := c.leader(1).node.Group(1).currentInstance().raft.CurrentTerm(); now > term+2 {
				t.Errorf("silence %d: term %d after %d: more elections than candidates", i, now, term)
			}
			c.isolate(old.number, false) // delayed messages arrive and the old leader continues
			eventually(t, "the old leader follows", 5*time.Second, func() error {
				if l := old.node.Group(1).Leader(); l.Local || l.Node == old.number || l.Node < 0 {
					return fmt.Errorf("%+v", l)
				}
				return nil
			})
			c.agree(1, want)
		}
		slices.Sort(gaps)
		t.Logf("another leader after %v to %v, median %v", gaps[0], gaps[len(gaps)-1], gaps[len(gaps)/2])
	})
}

// TestFollowerWithoutLeaderContact disconnects one follower from the leader. This must not cause an election, since the
// other one hears the leader.
func TestFollowerWithoutLeaderContact(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		c.agree(1, want)
		leader := c.leader(1)
		term := leader.node.Group(1).currentInstance().raft.CurrentTerm()
		deaf := c.nodes[leader.number%3+1]
		from, to := fmt.Sprintf("node%d", leader.number), fmt.Sprintf("node%d", deaf.number)
		for i := range 30 {
			c.pipes.Block(from, to)
			pass(time.Duration(i%6) * 300 * time.Millisecond)
			if i == 29 {
				pass(2 * time.Minute)
			}
			want = c.fill(1, fmt.Sprint("deaf-", i), 2, want)
			c.pipes.Unblock(from, to)
			c.agree(1, want)
		}
		for _, n := range c.nodes {
			if now := n.node.Group(1).currentInstance().raft.CurrentTerm(); now != term {
				t.Errorf("node %d is in term %d, the leader was of term %d", n.number, now, term)
			}
		}
	})
}

// TestSuspendedFollower suspends a follower. All messages arrive when it continues.
func TestSuspendedFollower(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		want := c.fill(1, "before", 3, nil)
		leader := c.leader(1)
		term := leader.node.Group(1).currentInstance().raft.CurrentTerm()
		frozen := leader.number%3 + 1
		for i := range 10 {
			c.isolate(frozen, true)
			pass(time.Duration(300*(i+1)) * time.Millisecond)
			want = c.fill(1, fmt.Sprint("frozen-", i), 2, want)
			c.isolate(frozen, false)
			c.agree(1, want)
		}
		if now := c.leader(1).node.Group(1).currentInstance().raft.CurrentTerm(); now != term {
			t.Errorf("term %d, wanted %d", now, term)
		}
	})
}

// checkUntil runs the detector's checks for one leader until the given time, and returns when the next one is
// due.
func checkUntil(l *silenceDetector, s leaderContact, from, until time.Time) time.Time {
	for !from.After(until) {
		_, from = l.check(from, []leaderContact{s})
	}
	return from
}

// TestProcessPauseIsNotLeaderSilence runs a check late, as in a process that was suspended.
func TestProcessPauseIsNotLeaderSilence(t *testing.T) {
	const timeout = defaultHeartbeat
	contact := time.Now()
	after := func(d time.Duration) time.Time { return contact.Add(d) }
	s := leaderContact{in: &raftInstance{}, contact: contact}

	l := &silenceDetector{timeout: timeout}
	checkUntil(l, s, contact, after(timeout-1))
	if silent, _ := l.check(after(timeout), []leaderContact{s}); len(silent) != 1 || l.silentFor(after(timeout), s) != timeout {
		t.Errorf("a silence of the whole timeout does not count: %v, %v", silent, l.silentFor(after(timeout), s))
	}
	l.markElectionScheduled(s)
	if silent, _ := l.check(after(timeout+time.Millisecond), []leaderContact{s}); len(silent) != 0 {
		t.Error("a silence counts again after it was settled")
	}

	for _, stopped := range []time.Duration{timeout / 2, timeout * 4 / 5, timeout - 1, timeout} { // at any time before the silence counts
		l := &silenceDetector{timeout: timeout}
		due := checkUntil(l, s, contact, after(stopped))
		woken := due.Add(timeout / 3)
		if got := l.silentFor(woken, s); got != 0 {
			t.Errorf("suspended after %v: reports a silence of %v before the first check", stopped, got)
		}
		if silent, _ := l.check(woken, []leaderContact{s}); len(silent) != 0 || l.silentFor(woken, s) != 0 {
			t.Errorf("stopped after %v: the pause was taken for the leader's silence", stopped)
		}
		heard := leaderContact{s.in, woken.Add(time.Millisecond)} // messages that have arrived are read
		if silent, _ := l.check(woken.Add(timeout/20), []leaderContact{heard}); len(silent) != 0 || l.silentFor(woken.Add(timeout/2), heard) != 0 {
			t.Errorf("stopped after %v: a leader that was heard then counts as silent", stopped)
		}
		if silent, _ := l.check(woken.Add(timeout/20), []leaderContact{s}); len(silent) != 0 {
			t.Errorf("suspended after %v: silence counts after a single check on time", stopped)
		}
		checkUntil(l, s, woken.Add(timeout/20), woken.Add(timeout/4))
		if l.silentFor(woken.Add(timeout/4), s) < timeout {
			t.Errorf("stopped after %v: a leader that stays silent does not count", stopped)
		}
	}
}

// TestDetectorChecksRarely counts the checks while all leaders are heard.
func TestDetectorChecksRarely(t *testing.T) {
	const timeout = defaultHeartbeat
	l := &silenceDetector{timeout: timeout}
	one, two := &raftInstance{}, &raftInstance{}
	start := time.Now()
	checks := 0
	for now := start; now.Sub(start) < time.Minute; checks++ {
		beat := func(every time.Duration) time.Time { return now.Add(-(now.Sub(start) % every)) }
		_, now = l.check(now, []leaderContact{{one, beat(162 * time.Millisecond)}, {two, beat(112 * time.Millisecond)}})
	}
	if checks > 60*5 {
		t.Errorf("%d checks in a minute, want at most 5 per second", checks)
	}
	checks = 0
	for now := start; now.Sub(start) < time.Minute; checks++ { // the node leads all shards, or there is no leader
		_, now = l.check(now, []leaderContact{{in: one}, {two, start.Add(-time.Hour)}})
	}
	if checks > 60*3 {
		t.Errorf("%d checks in a minute without a leader, want at most 3 per second", checks)
	}
}

// TestLeaderContactQuery sends invalid queries, and queries about leaders that are not silent.
func TestLeaderContactQuery(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.fill(1, "before", 3, nil)
		leader := c.leader(1)
		requested := c.nodes[leader.number%3+1].node
		ask := func(request []byte) ([]byte, error) {
			return leader.node.endpoint.CallControl(t.Context(), requested.self(), kinds.CallLeaderContact, request)
		}
		for _, garbage := range [][]byte{{1}, make([]byte, 11), make([]byte, 13), make([]byte, contactRequestBytes*(MaxDataShards+2))} {
			if b, err := ask(garbage); err == nil {
				t.Errorf("%d bytes of garbage: %x", len(garbage), b)
			}
		}
		random := rand.NewChaCha8([32]byte{7})
		for i := range 100 {
			request := make([]byte, contactRequestBytes*(i%3))
			_, _ = random.Read(request)
			b, err := ask(request)
			if err != nil || slices.Max(append(b, 0)) != 0 || len(b) != contactResponseBytes*(i%3) {
				t.Errorf("random question %x: %x, %v", request, b, err)
			}
		}
		if len(requested.allGroups()) > 2 {
			t.Error("a question made a group")
		}
		suspect := &suspectedLeader{in: leader.node.Group(1).currentInstance(), term: leader.node.Group(1).currentInstance().raft.CurrentTerm()}
		for range 200 {
			pass(10 * time.Millisecond)
			silences, err := leader.node.leaderWatch.queryVoter(t.Context(), requested.self(), []*suspectedLeader{suspect})
			if err != nil || silences[0] >= defaultHeartbeat {
				t.Fatalf("a leader that is heard is silent for %v, %v", silences, err)
			}
		}
		if _, err := leader.node.endpoint.CallControl(t.Context(), transport.Peer{Node: requested.config.Node}, kinds.CallLeaderContact, nil); err == nil {
			t.Error("another incarnation of the node answered")
		}
		if _, err := leader.node.endpoint.CallControl(t.Context(), transport.Peer{Node: 17}, kinds.CallLeaderContact, nil); !errors.Is(err, transport.ErrUnreachable) {
			t.Errorf("a question to a node that there is not: %v", err)
		}
	})
}

// TestLeaderContactResponse returns invalid responses.
func TestLeaderContactResponse(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.prepare = func(n *testNode) {
			n.node.endpoint.Handle(kinds.CallLeaderContact, false, func(context.Context, transport.Peer, []byte) ([]byte, error) { return []byte("always"), nil })
		}
		c.startAll()
		c.leader(1)
		suspect := &suspectedLeader{in: c.nodes[1].node.Group(1).currentInstance()}
		if _, err := c.nodes[1].node.leaderWatch.queryVoter(t.Context(), c.nodes[2].node.self(), []*suspectedLeader{suspect}); !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("an answer of the wrong length: %v", err)
		}
	})
}
