package frameworktest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/state"
)

const (
	// partitions is the size of every topic. With few, the inputs of different streams meet.
	partitions = 2
	// maxRecords ends a run whose reactions keep causing each other.
	maxRecords = 20_000
	// maxAttempts is how often a failing call is retried at the end of a run, before time passes.
	maxAttempts = 10
	// maxFinalTimers ends a run whose timers keep setting each other.
	maxFinalTimers = 1000
	// maxPause bounds the time between two steps while no timer is set.
	maxPause = 48 * time.Hour
)

// A World is one run of a simulation. Invariants read its log, and the states that the newest version
// of each component folds from that log.
type World struct {
	ctx    context.Context
	system System
	keys   *personal.Keys
	now    time.Time
	story  []string
	err    error

	coverage coverage // shared by all runs

	log      map[partition][]client.Record
	records  []client.Record        // of all topics, in the order of their appends
	lengths  map[state.Stream]int64 // the number of events of each stream
	services []*service

	instances []*instance // that run, in a fixed order
	duties    []*duty     // of all services
	databases []*state.Database
	sent      []sent
	responses []response      // that are on their way
	attempted map[string]bool // the keys of the calls that were sent
	stalled   []func() bool   // appends that are on their way
}

type partition struct {
	topic  string
	number int32
}

// check ends the run after an error, as testing.T.Fatal ends a test.
func (w *World) check(err error) {
	if err != nil {
		w.err = err
		runtime.Goexit()
	}
}

func (w *World) fail(format string, args ...any) { w.check(fmt.Errorf(format, args...)) }

func newWorld(ctx context.Context, system System, reached coverage) *World {
	return &World{
		ctx: ctx, system: system, keys: personal.NewTestKeys(), now: Start, coverage: reached,
		log: map[partition][]client.Record{}, lengths: map[state.Stream]int64{}, attempted: map[string]bool{},
	}
}

func (w *World) tell(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf(format, args...))
}

func (w *World) run(p plan) error {
	var wait sync.WaitGroup
	wait.Go(func() {
		defer func() {
			if cause := recover(); cause != nil {
				w.err = fmt.Errorf("panic: %v", cause)
				w.tell("%s", debug.Stack())
			}
		}()
		w.err = errors.New("the run was ended by t.Fatal: return an error instead") // stays unless check or follow replaces it
		w.err = w.follow(p)
	})
	wait.Wait()
	for _, database := range w.databases {
		_ = database.Close() // It is in memory.
	}
	return w.err
}

func (w *World) follow(p plan) error {
	w.startServices(p.seed)
	for i, in := range w.system.Given {
		w.deliver(sent{in, fmt.Sprint("given-", i)}, step{})
		w.drain()
	}
	for _, s := range p.steps {
		w.now = w.now.Add(time.Millisecond)
		if s.pause != 0 {
			w.pause(s)
		}
		actions[s.action](w, s)
		w.movePartitions(s)
	}
	w.settle()
	for _, s := range w.services {
		w.checkGuarantee(s)
		w.checkStates(s)
	}
	return w.system.Invariant(w)
}

// settle lets all work finish without further faults.
func (w *World) settle() {
	for range w.instances {
		w.upgrade(step{})
	}
	w.finishMoves()
	for len(w.stalled) > 0 {
		w.wake(step{})
	}
	for timers := 0; ; timers++ {
		for idle := 0; idle < maxAttempts; idle++ {
			before := len(w.records)
			w.drain()
			if !w.makeCalls() && len(w.responses) == 0 {
				break
			}
			for len(w.responses) > 0 {
				w.respond(step{})
			}
			if len(w.records) > before {
				idle = 0
			}
		}
		if _, _, found := w.nextTimer(); !found || timers == maxFinalTimers {
			return
		}
		w.fireTimer(step{})
	}
}

// store appends records to the log, and checks what must always hold.
func (w *World) store(records ...client.Record) {
	for _, r := range records {
		r.Partition = client.PartitionOf(string(r.Key), partitions)
		p := partition{r.Topic, r.Partition}
		r.Offset = int64(len(w.log[p]))
		w.log[p], w.records = append(w.log[p], r), append(w.records, r)
		w.lengths[state.Stream{Topic: r.Topic, Key: string(r.Key)}]++
		w.coverage.reachFolds(w.services, &r)
	}
	if len(w.records) > maxRecords {
		w.story = w.story[:min(len(w.story), 100)]
		w.fail("the log has over %d records: check that the reactions and calls come to an end", maxRecords)
	}
	if w.system.Always != nil {
		w.check(w.system.Always(w))
	}
}

func (w *World) service(name string) *service {
	i := slices.IndexFunc(w.services, func(s *service) bool { return s.name == name })
	if i < 0 {
		w.fail("the System has no component %q", name)
	}
	return w.services[i]
}

// Now returns the simulated time, which begins at Start.
func (w *World) Now() time.Time { return w.now }

// Records returns the records of a topic in the order of their appends. Those that start and end calls
// and timers are among them, with the source "/stela".
func (w *World) Records(topic string) []client.Record {
	return slices.DeleteFunc(slices.Clone(w.records), func(r client.Record) bool { return r.Topic != topic })
}

// Read calls visit with the state of a component, as for Rows.Read.
func (w *World) Read(component string, visit func(tx *state.Tx)) {
	s := w.service(component)
	unread := slices.DeleteFunc(slices.Clone(w.records[s.observed:]), func(r client.Record) bool { return !slices.Contains(s.newest().folds, r.Topic) })
	w.check(s.observer.Fold(unread))
	s.observed = len(w.records)
	w.read(s.observer, visit)
}

// State returns the state of an entity's stream or the row of a read model, and whether it exists.
func State[S any](w *World, component, id string) (s S, found bool) {
	var value any
	w.Read(component, func(tx *state.Tx) { value, found = w.service(component).newest().component.State(tx, id) })
	s, ok := value.(S)
	if !ok {
		w.fail("the state of %s is a %T, not a %T", component, value, s)
	}
	return s, found
}

// States returns the states of all streams of an entity.
func States[S any](w *World, entity string) map[string]S {
	topic, states := w.service(entity).newest().Topic, map[string]S{}
	if topic == "" {
		w.fail("%s is a read model and has no streams: get its rows with State", entity)
	}
	for stream := range w.lengths {
		if stream.Topic == topic {
			if s, found := State[S](w, entity, stream.Key); found {
				states[stream.Key] = s
			}
		}
	}
	return states
}
