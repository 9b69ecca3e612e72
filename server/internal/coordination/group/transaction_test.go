package group

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

// TestLaterOffsetWins runs steps such as "a0=5" (producer a commits offset 5 of partition 0 in its
// transaction), "-0=5" (without a transaction), "a+" (commit) and "a-" (abort). Before each step the
// clock moves and the state goes through a snapshot.
func TestLaterOffsetWins(t *testing.T) {
	for _, test := range []struct {
		steps     string
		want      record.Offset // of partition 0
		needsRule bool          // timestamps cannot express this order
	}{
		{steps: "a0=1 a+ a0=2 a+", want: 2},
		{steps: "-0=1 a0=2 a+", want: 2},
		{steps: "-0=1 a0=2 a1=9 a+", want: 2},
		{steps: "a0=1 -0=2 a+", want: 2},
		{steps: "a0=1 b0=2 a+ b+", want: 2},
		{steps: "a0=1 b0=2 b+ a+", want: 2},
		{steps: "a0=1 b0=2 b- a+", want: 1},
		{steps: "a0=1 b0=2 a0=3 a+ b+", want: 3},
		{steps: "a0=1 b0=2 c0=3 b- c+ a+", want: 3},
		{steps: "a0=1 b0=2 b+ a1=9 a+", want: 2, needsRule: true},
		{steps: "a0=1 b0=2 a1=9 a+ b+", want: 2, needsRule: true},
	} {
		for _, tick := range []time.Duration{time.Second, 0, -300 * time.Millisecond} {
			for _, inLogOrder := range []bool{true, false} {
				if !inLogOrder && (test.needsRule || tick <= 0) {
					continue
				}
				t.Run(fmt.Sprint(test.steps, " ", tick, " ", inLogOrder), func(t *testing.T) {
					m := New(Config{OffsetsInLogOrder: func() bool { return inLogOrder }})
					now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
					for step := range strings.FieldsSeq(test.steps) {
						now = now.Add(tick)
						runOffsetStep(t, m, now, step)
					}
					if got := m.groups["g"].offsets["t"][0].offset; got != test.want {
						t.Errorf("the offset is %d, want %d", got, test.want)
					}
				})
			}
		}
	}
}

func TestOldOffsetCommitsAreReplayedByTheirTimestamps(t *testing.T) {
	m, now := New(Config{OffsetsInLogOrder: func() bool { return false }}), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for step := range strings.FieldsSeq("a0=1 a+ a0=2 a+") {
		now = now.Add(-time.Second)
		runOffsetStep(t, m, now, step)
	}
	if got := m.groups["g"].offsets["t"][0].offset; got != 1 {
		t.Errorf("the offset is %d, want 1", got)
	}
}

func runOffsetStep(t *testing.T, m *StateMachine, now time.Time, step string) {
	t.Helper()
	var request Request = &EndTransaction{Group: "g", ProducerID: int64(step[0]), Transaction: 1, Commit: step[1] == '+'}
	if step == "delete" {
		request = &OffsetDelete{Group: "g", Topics: []FetchTopic{{Name: "t", Partitions: []int32{0}}}}
	} else if len(step) > 2 {
		partition := CommitPartition{Index: int32(step[1] - '0'), Offset: record.Offset(step[3] - '0')}
		commit := OffsetCommit{Group: "g", Generation: -1, Retention: -1, Topics: []CommitTopic{{Name: "t", Partitions: []CommitPartition{partition}}}}
		if request = &commit; step[0] != '-' {
			request = &TransactionalCommit{OffsetCommit: commit, ProducerID: int64(step[0]), Transaction: 1}
		}
	}
	m.Lead(now)
	for _, entry := range m.Handle(now, 1, request).Records {
		if err := m.Replay(entry, nil); err != nil {
			t.Fatal(err)
		}
	}
	m.Follow()
	var snapshot bytes.Buffer
	if err := m.Export(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := m.Import(&snapshot); err != nil {
		t.Fatal(err)
	}
}

func TestDeletedOffsetStaysDeletedWhenItsTransactionCommits(t *testing.T) {
	for _, steps := range []string{"-0=1 a0=2 a1=9 delete a+", "a0=2 a1=9 delete a+", "a0=2 b0=3 a1=9 delete b+ a+"} {
		m, now := New(Config{}), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		for step := range strings.FieldsSeq(steps) {
			runOffsetStep(t, m, now, step)
		}
		if offsets := m.groups["g"].offsets["t"]; offsets[0] != nil || offsets[1] == nil {
			t.Errorf("%s: the offsets are %+v and %+v, want only the second", steps, offsets[0], offsets[1])
		}
	}
}
