package group

import (
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

// TestOffsetDeletionIsSplit: the deletion of many offsets is split into records that fit into an entry.
func TestOffsetDeletionIsSplit(t *testing.T) {
	m := New(Config{})
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	m.Lead(now)
	replay := func(e Effects) {
		t.Helper()
		for _, entry := range e.Records {
			if err := m.Replay(entry, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	const partitions = 7*maxOffsetsPerRecord + 300
	commit := &OffsetCommit{Group: "g", Generation: NoGeneration, Retention: -1}
	for _, name := range []string{"large", "small", "other"} {
		topic := CommitTopic{Name: name}
		for i := range int32(partitions) {
			if name == "large" || i < 300 {
				topic.Partitions = append(topic.Partitions, CommitPartition{Index: i, Number: record.Partition(i), Offset: 1})
			}
		}
		commit.Topics = append(commit.Topics, topic)
	}
	replay(m.Handle(now, 1, commit))
	effects := m.Handle(now, 2, &DeletePartitionOffsets{IsDeleted: func(record.Partition) bool { return true }})
	if len(effects.Records) != 8 {
		t.Errorf("%d offsets are forgotten in %d records", partitions+600, len(effects.Records))
	}
	replay(effects)
	if len(m.groups) != 0 {
		t.Error("offsets are left")
	}
}

// TestWrongDates: the system clock of a node may jump. Sessions do not depend on it, and offsets expire only if the date is known.
func TestWrongDates(t *testing.T) {
	start := time.Unix(1e9, 0)
	ahead, known := time.Duration(0), true
	m := New(Config{
		Date:       func(now time.Time) int64 { return now.Add(ahead).UnixMilli() },
		ExpiryDate: func(now time.Time) (int64, bool) { return now.Add(ahead).UnixMilli(), known },
	})
	carryOut := func(effects Effects) Effects {
		t.Helper()
		for _, entry := range effects.Records {
			if err := m.Replay(entry, nil); err != nil {
				t.Fatal(err)
			}
		}
		return effects
	}
	carryOut(m.Lead(start))
	join := &Join{Group: "g", SessionTimeout: 10 * time.Second, RebalanceTimeout: time.Minute, ProtocolType: "consumer", Protocols: []Protocol{{Name: "range"}}}
	joined := carryOut(m.Handle(start, 1, join)).Responses[0].Response.(*JoinResult)
	carryOut(m.Handle(start, 2, &Sync{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}))
	carryOut(m.Handle(start, 3, &OffsetCommit{Group: "h", Generation: -1, Retention: -1, Topics: []CommitTopic{{Name: "t", Partitions: []CommitPartition{{Offset: 1}}}}}))
	ahead, known = 365*24*time.Hour, false
	now := start.Add(9 * time.Second)
	carryOut(m.Tick(now))
	if a := m.Handle(now, 4, &Heartbeat{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}).Responses[0]; a.Err != nil {
		t.Errorf("a member's session ended: %v", a.Err)
	}
	now = start.Add(time.Hour)
	for effects := carryOut(m.Tick(now)); !effects.NextTick.IsZero() && !effects.NextTick.After(now); {
		effects = carryOut(m.Tick(now))
	}
	if m.groups["h"] == nil {
		t.Error("an offset expired although nobody knew the date")
	}
	known = true
	now = now.Add(time.Hour)
	carryOut(m.Tick(now))
	if m.groups["h"] != nil {
		t.Error("an offset is kept for more than a year")
	}
}
