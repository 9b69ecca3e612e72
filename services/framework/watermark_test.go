package framework

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

func TestWatermarkCoversOnlyWhatItsWriterHasDecided(t *testing.T) {
	c := NewEntity[int]("c")
	On(c, "in", "", nil, func(*Decider, int, int) error { return nil })
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "state"})
	if err != nil {
		t.Fatal(err)
	}
	defer database.Close()
	core := NewCore(c.Definition(), database)
	input := func(topicID string, partition, epoch int32, offset int64) *Input {
		in, _ := core.readInput(&client.Record{Topic: "in", Key: []byte("a"), Partition: partition, LeaderEpoch: epoch, Offset: offset}, topicID)
		return &in
	}
	for n := range int64(progress.MaxHoles + 2) {
		core.ledger.SetHole(input("id", 0, 0, 2*n).record, []string{"", "a"}[n%2], true)
	}
	core.ledger.SetHole(input("id", 0, 0, 1).record, "another", true)
	draft := &Draft{Stream: "a"}
	core.pass(draft, input("id", 0, 7, 10_000))
	draft.watermarks = progress.ParseWatermarks(draft.watermarks.String())
	tx := database.Begin()
	defer tx.Discard()
	if !core.hasPassed(tx, draft, input("id", 0, 7, 1)) {
		t.Error("an input between two holes is not covered")
	}
	for name, in := range map[string]*Input{
		"a hole of any stream":    input("id", 0, 7, 0),
		"a hole of this stream":   input("id", 0, 7, 2),
		"a hole beyond the limit": input("id", 0, 7, 2*progress.MaxHoles+2),
		"another partition":       input("id", 1, 7, 1),
		"a recreated topic":       input("other", 0, 7, 1),
		"a record after a loss":   input("id", 0, 8, 1),
	} {
		if core.hasPassed(tx, draft, in) {
			t.Errorf("%s is covered", name)
		}
	}
}
