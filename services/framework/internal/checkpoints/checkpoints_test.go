package checkpoints

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

func at(offset int64) state.RecordPosition { return state.RecordPosition{Topic: "in", Offset: offset} }

func upTo(next int64, parked ...int64) Checkpoint {
	c := Checkpoint{TopicIDs: map[string]string{"in": "i", "own": "o"}, Offsets: client.Offsets{"in": {next}}}
	for _, offset := range parked {
		c.Parked = append(c.Parked, at(offset))
	}
	return c
}

func TestCheckpointNeeds(t *testing.T) {
	c := upTo(5, 1, 3)
	for name, test := range map[string]struct {
		checkpoint Checkpoint
		want       []int64 // of the offsets below 7
	}{
		"as written":         {c, []int64{1, 3, 5, 6}},
		"read again in part": {c.Advance(client.Offsets{"in": {2}}, nil), []int64{3, 5, 6}},
		"read further":       {c.Advance(client.Offsets{"in": {7}}, []state.RecordPosition{at(6), at(3)}), []int64{3, 6}},
		"intersected":        {c.Intersect(upTo(6, 2)), []int64{1, 2, 3, 5, 6}},
		"the same topics":    {c.Within(c.TopicIDs, "own"), []int64{1, 3, 5, 6}},
		"a new input topic":  {c.Within(map[string]string{"in": "new", "own": "o"}, "own"), []int64{0, 1, 2, 3, 4, 5, 6}},
		"a new own topic":    {c.Within(map[string]string{"in": "i", "own": "new"}, "own"), []int64{0, 1, 2, 3, 4, 5, 6}},
	} {
		for offset := range int64(7) {
			if got := test.checkpoint.Needs(at(offset)); got != slices.Contains(test.want, offset) {
				t.Errorf("%s: Needs(%d) is %t", name, offset, got)
			}
		}
	}
	if from := c.Resume([]state.RecordPosition{at(1)}); from.Offset("in", 0) != 3 {
		t.Errorf("an instance with a copy of offset 1 resumes at %s, want 3", from)
	}
}

func TestBoundedLosesNoInput(t *testing.T) {
	c := upTo(3 * maxListedParked)
	for n := range int64(maxListedParked + 5) {
		c.Parked = append(c.Parked, at(2*n))
	}
	bounded := c.Bounded()
	lost := slices.ContainsFunc(c.Parked, func(p state.RecordPosition) bool { return !bounded.Needs(p) })
	if lost || len(bounded.Parked) != maxListedParked || bounded.Needs(at(1)) {
		t.Errorf("%d inputs are listed below %s; lost: %t", len(bounded.Parked), bounded.Offsets, lost)
	}
}

// Released instances read these records, and compaction goes by their keys.
func TestRecordFormat(t *testing.T) {
	r, c := Reaction{Topic: "in", Type: "x"}, Checkpoint{Offsets: client.Offsets{}}
	for want, entry := range map[string]Entry{
		`checkpoint/2 {"partition":2,"checkpoint":{"topicIds":null,"offsets":{}}}`:             Track{Partition: 2}.Entry(c),
		`checkpoint/0/in "x" {"added":{"topic":"in","type":"x","topicIds":null,"offsets":{}}}`: Track{Reaction: r}.Entry(c),
		`drop/i/0/4/0 {"drop":{"topic":"in","partition":0,"offset":4,"topicId":"i"}}`:          {Drop: &Drop{RecordPosition: at(4), TopicID: "i"}},
		`reaction/in "x" {"reaction":{"topic":"in","type":"x","added":true}}`:                  {Reaction: &DeclaredReaction{Reaction: r, Added: true}},
		`routes {"routes":{"id":"r","topicId":"o"}}`:                                           {Routes: &Routes{"r", "o"}},
		`length {"length":{"topic":"own","id":"o","events":9}}`:                                {Length: &TopicLength{"own", "o", 9}},
	} {
		record, err := entry.Record("t")
		if got := fmt.Sprintf("%s %s", record.Key, record.Value); err != nil || got != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	}
}

func logOf(t *testing.T, entries ...Entry) *Log {
	t.Helper()
	l := NewLog()
	for _, entry := range entries {
		record, err := entry.Record("t")
		if err != nil {
			t.Fatal(err)
		}
		l.Apply(record)
		l.Apply(&client.Record{Value: []byte("not JSON")})
	}
	return l
}

func TestLogKeepsTracksApart(t *testing.T) {
	added := Track{Reaction: Reaction{Topic: "in", Type: "x"}}
	l := logOf(t, Track{}.Entry(upTo(9)), Track{}.Entry(upTo(5)), Track{Partition: 1}.Entry(upTo(7)), added.Entry(upTo(2)))
	tracks := Tracks{}
	for track, want := range map[Track]int64{{}: 5, {Partition: 1}: 7, added: 2} {
		if tracks[track], _ = l.Checkpoint(track); tracks[track].Offsets.Offset("in", 0) != want {
			t.Errorf("%v is at %s, want %d", track, tracks[track].Offsets, want)
		}
	}
	if !tracks.Need(0, added.Reaction, at(3)) || tracks.Need(0, Reaction{Topic: "in", Type: "y"}, at(3)) {
		t.Error("only the added reaction should need offset 3")
	}
}

func TestDroppedEvents(t *testing.T) {
	l := logOf(t, Entry{Drop: &Drop{at(4), "i", 0}}, Entry{Drop: &Drop{at(1), "i", 0}}, Entry{Drop: &Drop{at(2), "former", 0}}, Entry{Drop: &Drop{at(3), "i", 77}})
	got := l.DroppedEvents(func(string) string { return "i" })
	if !slices.Equal(got, []state.RecordPosition{at(1), at(4)}) || l.Drops() != 4 {
		t.Errorf("of %d drops, the events are %v", l.Drops(), got)
	}
}

func TestCompareTopic(t *testing.T) {
	before := Entry{Checkpoint: new(upTo(1)), Events: new(int64(9))}
	for name, test := range map[string]struct {
		log                *Log
		present            TopicLength
		unconfirmed, fails bool
	}{
		"a new service":   {logOf(t), TopicLength{"own", "o", 0}, false, false},
		"the same topic":  {logOf(t, before), TopicLength{"own", "o", 9}, false, false},
		"a shorter one":   {logOf(t, before), TopicLength{"own", "new", 8}, false, true},
		"a restored one":  {logOf(t, before), TopicLength{"own", "new", 9}, true, false},
		"a confirmed one": {logOf(t, before, Entry{Length: &TopicLength{"own", "new", 9}}), TopicLength{"own", "new", 9}, false, false},
	} {
		if unconfirmed, err := test.log.CompareTopic(test.present, "t"); unconfirmed != test.unconfirmed || (err != nil) != test.fails {
			t.Errorf("%s: unconfirmed %t, error %v", name, unconfirmed, err)
		}
	}
}
