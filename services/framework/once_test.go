package framework

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// seatsMoved takes seats or, if N is negative, frees them.
type seatsMoved struct{ N int }

func (seatsMoved) EventType() string { return "seats.moved" }

var takenSeats = state.NewTable[int]("taken")

// hall has five seats per stream and does not look for repeated inputs itself.
func hall() Definition {
	types := map[string]func([]byte) (event.Event, error){"seats.moved": event.JSON[seatsMoved]}
	return Definition{
		Name: "hall", Topic: "hall", Inputs: []string{"desk"},
		starts:   map[reaction]time.Time{{Topic: "desk", Type: "seats.moved"}: {}, {Topic: "desk", Foreign: true}: {}},
		Decoders: map[string]event.Decoder{"hall": {Types: types}, "desk": {Writer: "desk", Types: types}},
		streamOf: func(in event.StoredEvent) string {
			if in.Foreign {
				return ""
			}
			return "s"
		},
		decideAt: func(tx *state.Tx, in event.StoredEvent, _ time.Time) (Decision, error) {
			taken, _ := takenSeats.Get(tx, "s")
			switch after := taken + in.Data.(seatsMoved).N; {
			case after > 5:
				return Reject("full"), nil
			case after < 0:
				return NoEvents(), nil
			}
			return Append(in.Data), nil
		},
		Fold: func(tx *state.Tx, e event.StoredEvent) error {
			taken, _ := takenSeats.Get(tx, e.Stream)
			takenSeats.Put(tx, taken+e.Data.(seatsMoved).N, e.Stream)
			return nil
		},
	}
}

func moveSeats(id string, n int) Input {
	return Input{ID: id, Data: seatsMoved{n}}
}

// hallLog starts a node with the topics of hall.
func hallLog(t *testing.T) *client.Client {
	t.Helper()
	node, err := server.New(server.Config{Storage: vfs.NewMem(), Kafka: []server.Listener{{Bind: "127.0.0.1:0"}}, HTTP: "127.0.0.1:0"})
	succeed(t, err)
	t.Cleanup(func() { _ = node.Close() })
	log, err := client.New(client.Config{
		Brokers: []string{node.Addresses().Kafka["PLAINTEXT"]}, HTTP: []string{node.Addresses().HTTP},
	})
	succeed(t, err)
	t.Cleanup(func() { log.Close() })
	for _, name := range []string{"hall", "desk"} {
		succeed(t, log.CreateTopics(t.Context(), client.Topic{Name: name, Partitions: 1, Configs: map[string]string{"eventstore.enable": "true"}}))
	}
	return log
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A hallInstance is a writer that folds only while it decides, so that its state can be stale.
type hallInstance struct {
	*streamWriter
	t *testing.T
}

func newHallInstance(t *testing.T, log *client.Client) hallInstance {
	t.Helper()
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "hall"})
	succeed(t, err)
	t.Cleanup(func() { _ = database.Close() })
	definition := hall()
	fail := func(err error) { t.Errorf("the session ended: %v", err) }
	return hallInstance{newWriter(NewCore(definition, database), log, client.Offsets{}, fail), t}
}

// batch decides on inputs together and describes their results. The instance starts to fold after
// its first decision.
func (h hallInstance) batch(inputs ...Input) (described []string) {
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	folded, _ := h.folder.folded.Current()
	decided, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case <-decided:
			if err := h.folder.run(ctx, client.Offsets{"hall": {folded.Offset("hall", 0)}}); ctx.Err() == nil {
				h.fail(err)
			}
		case <-ctx.Done():
		}
	}()
	defer func() { cancel(); <-stopped }()
	started := false
	h.core.definition.decideAt = func(tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error) {
		if !started {
			started = true
			close(decided)
		}
		return hall().decideAt(tx, in, now)
	}
	var tasks []task
	for _, in := range inputs {
		tasks = append(tasks, task{input: in, callback: func(r Result, err error) {
			text := "nothing"
			r.version = 0 // as in Service.Command
			switch {
			case err != nil:
				text = err.Error()
			case r.Wrote && !r.Duplicate && r.Refusal == "":
				text = fmt.Sprintf("versions %d-%d at %d", r.Appended.FirstVersion, r.Appended.LastVersion, r.Appended.FirstOffset)
			case r == Result{Duplicate: true}:
				text = "duplicate"
			case r != Result{Refusal: r.Refusal}:
				text = fmt.Sprintf("inconsistent: %+v", r)
			case r.Refusal != "":
				text = r.Refusal
			}
			described = append(described, text)
		}})
	}
	h.decide(ctx, "s", tasks)
	return described
}

func (h hallInstance) expect(got []string, want ...string) {
	h.t.Helper()
	if !slices.Equal(got, want) {
		h.t.Errorf("results %q, want %q", got, want)
	}
}

func TestEachCommandHasItsOwnResult(t *testing.T) {
	h := newHallInstance(t, hallLog(t))
	h.expect(h.batch(moveSeats("a", 3), moveSeats("a", 3), moveSeats("b", 3), moveSeats("c", -9), moveSeats("d", 2)),
		"versions 0-0 at 0", "duplicate", "full", "nothing", "versions 1-1 at 1")
	// A rejection is not remembered, so the same command may succeed later.
	h.expect(h.batch(moveSeats("d", 2), moveSeats("e", -3), moveSeats("b", 3)),
		"duplicate", "versions 2-2 at 2", "versions 3-3 at 3")
}

func TestResultsAreNotBasedOnStaleState(t *testing.T) {
	log := hallLog(t)
	first, second := newHallInstance(t, log), newHallInstance(t, log)
	first.expect(first.batch(moveSeats("fill", 5)), "versions 0-0 at 0")
	// The second instance sees an empty hall, in which there is nothing to free.
	second.expect(second.batch(moveSeats("free", -1)), "versions 1-1 at 1")
	// The first instance sees a full hall.
	first.expect(first.batch(moveSeats("take", 1)), "versions 2-2 at 2")
	// The log recognizes this append, because it has the same id and expects the same version.
	second.expect(second.batch(moveSeats("take", 1)), "duplicate")
	first.expect(first.batch(moveSeats("more", 1)), "full")
}

// An event's id is unique only within its stream, and a command may have any id.
func TestEqualIDsOfDifferentOriginsAreDifferentCauses(t *testing.T) {
	from := func(key string) Input {
		in := moveSeats("1", 1)
		in.Topic, in.Stream = "desk", key
		return in
	}
	log := hallLog(t)
	first, second := newHallInstance(t, log), newHallInstance(t, log)
	first.expect(first.batch(from("ada")), "versions 0-0 at 0")
	second.expect(second.batch(from("bob")), "versions 1-1 at 1")
	second.expect(second.batch(from("ada"), from("bob"), moveSeats("1", 1), from("eve"), from("eve")),
		"duplicate", "duplicate", "versions 2-2 at 2", "versions 3-3 at 3", "duplicate")
	ids := map[string]bool{}
	succeed(t, log.Replay(t.Context(), client.ReplayRequest{To: client.Offsets{"hall": {4}}, Visit: func(r client.Record) error {
		id, _ := r.Header(event.HeaderID)
		ids[string(id)] = true
		return nil
	}}))
	if len(ids) != 4 {
		t.Errorf("4 events have %d different ids", len(ids))
	}
}

// A release that does not remember causes leaves a hole, whether it ran first or after a rollback.
func TestCausesThatAnotherReleaseFoldedAreRecovered(t *testing.T) {
	log := hallLog(t)
	h, writer := newHallInstance(t, log), newHallInstance(t, log)
	h.expect(h.batch(moveSeats("before", 1)), "versions 0-0 at 0")
	writer.expect(writer.batch(moveSeats("during", 1), moveSeats("after", 1)), "versions 1-1 at 1", "versions 2-2 at 2")
	tx := h.core.Database().Begin()
	versions.Put(tx, 1, "hall", "s")
	takenSeats.Put(tx, 2, "s")
	tx.SetFolded("hall", 0, 2)
	succeed(t, tx.Commit())
	// Folding on does not hide the hole.
	h.expect(h.batch(moveSeats("new", 1)), "versions 3-3 at 3")
	digest := func() state.Digest {
		tx := h.core.Database().Begin()
		defer tx.Discard()
		d, err := tx.Digest()
		succeed(t, err)
		return d
	}
	before := digest()
	succeed(t, h.core.RecoverCauses(t.Context(), log))
	h.expect(h.batch(moveSeats("before", 1), moveSeats("during", 1), moveSeats("after", 1), moveSeats("new", 1)),
		"duplicate", "duplicate", "duplicate", "duplicate")
	if after := digest(); after.Sum != before.Sum {
		t.Errorf("the digest changed from %s to %s", before, after)
	}
	// Nothing is missing any more, so the log is not read again.
	succeed(t, h.core.RecoverCauses(t.Context(), nil))
}
