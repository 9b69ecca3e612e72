package frameworktest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// A sent input keeps its id when it is repeated.
type sent struct {
	Input

	id string
}

// A task is an input for one stream.
type task struct {
	decided

	input framework.Input
	text  string // for the story
}

// decide drafts a decision, and returns the function that appends it and reports whether it had
// events. It returns nil if only the next version can decide.
func (w *World) decide(i *instance, t *task) (commit func() bool) {
	core, topic := w.coreFor(i, t.stream), i.version.Topic
	draft, err := core.Decide(t.stream, []framework.Input{t.input}, w.now)
	if errors.Is(err, framework.ErrParked) {
		return nil // The end of the run reports an event that stays parked.
	}
	if err != nil {
		w.tell("%s %s: %s -> fails", i.name, t.stream, t.text)
		w.check(err)
	}
	return func() bool {
		verdict, version := draft.Verdicts[0], w.lengths[state.Stream{Topic: topic, Key: t.stream}]
		if version != int64(draft.Expected)+1 || verdict.Duplicate && draft.Backfilled == 0 {
			return false
		}
		core.Confirm(&draft)
		var records []client.Record
		var results []string
		for n := range draft.Events {
			e := &draft.Events[n]
			records, results = append(records, storedRecord(topic, t.stream, e)), append(results, e.Type+" "+string(e.Data))
		}
		if verdict.Refusal != "" {
			results = []string{"refused: " + verdict.Refusal}
		}
		w.tell("%s %s: %s -> %s", i.name, t.stream, t.text, cmp.Or(strings.Join(results, ", "), "nothing"))
		if !verdict.Duplicate {
			w.record(i.service, t, decision{offset: t.input.Offset, before: version + int64(draft.Backfilled), events: int64(verdict.Events)})
		}
		if len(records) > 0 {
			w.store(records...)
		}
		return len(records) > 0
	}
}

// submit decides and appends at once, and reports whether there were events.
func (w *World) submit(i *instance, t *task) bool {
	commit := w.decide(i, t)
	return commit != nil && commit()
}

func (w *World) send(s step) {
	// The ids of events and the keys of calls derive from this id, so it must outlast the shrinking.
	in := sent{s.input, fmt.Sprint(s.input.name, "-", s.input.key, "-", s.choice)}
	for slices.ContainsFunc(w.sent, func(other sent) bool { return other.id == in.id }) {
		in.id += "+"
	}
	if in.name != "" { // A record without headers has no id, so its writer cannot repeat it.
		w.sent = append(w.sent, in)
	}
	w.deliver(in, s)
}

func (w *World) repeat(s step) {
	if len(w.sent) > 0 {
		in := pick(s, w.sent)
		w.tell("%s for %s is sent again with the same id", in.name, in.key)
		w.deliver(in, s)
	}
}

func (w *World) deliver(in sent, at step) {
	body, err := plainJSON(in.data)
	w.check(err)
	if in.topic != "" {
		w.tell("topic %s gets %s %s for %s", in.topic, in.name, body, in.key)
		value, err := storedJSON(w.ctx, w.keys, in.key, in.data)
		w.check(err)
		w.store(client.Record{Topic: in.topic, Key: []byte(in.key), Value: value, Time: w.now, Headers: inputHeaders(in.name, w.writerOf(in.topic), in.id, w.now)})
		return
	}
	s := w.service(in.component)
	i := pick(at, s.instances)
	command, err := i.version.component.NewCommand(in.name, in.key, in.id, body)
	if err == nil {
		w.coverage.reach(s, "Command", "", in.name)
		w.fireBefore(i, in.key, framework.Input{StoredEvent: command})
		w.submit(i, &task{decided{in.key, "command " + in.id}, framework.Input{StoredEvent: command}, in.name + " " + string(body)})
		return
	}
	for _, v := range s.versions {
		if _, err := v.component.NewCommand(in.name, in.key, in.id, body); err == nil {
			return // The client gets an error, because the command is one of the other version.
		}
	}
	w.check(err)
}

// writerOf returns the service that a component trusts to write a topic, or any other name.
func (w *World) writerOf(topic string) (writer string) {
	isRead := false
	for _, s := range w.services {
		for _, v := range s.versions {
			isRead = isRead || slices.Contains(v.Inputs, topic) || slices.Contains(v.folds, topic)
			writer = cmp.Or(writer, v.Decoders[topic].Writer)
		}
	}
	if !isRead {
		w.fail("no component reads topic %q: declare it with On or Project", topic)
	}
	return cmp.Or(writer, "outside")
}

// A cursor is a duty's place in one input partition.
type cursor struct {
	*duty
	partition
}

// backlog returns the cursors that have an unread input.
func (w *World) backlog() (open []cursor) {
	for _, d := range w.active() {
		open = append(open, w.backlogOf(d)...)
	}
	return open
}

func (w *World) backlogOf(d *duty) (open []cursor) {
	for _, topic := range d.owner.version.Inputs {
		for number := range int32(partitions) {
			if p := (partition{topic, number}); d.read.Offset(topic, number) < int64(len(w.log[p])) {
				open = append(open, cursor{d, p})
			}
		}
	}
	return open
}

// route returns the streams of an input, given the choice of one version. A version that skips the input
// may lack its reaction, and leaves it to the other one.
func (s *service) route(r *client.Record, chosen []string) []string {
	if len(chosen) == 0 {
		return nil
	}
	at := state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
	if s.routes[at] == nil {
		s.routes[at] = chosen
	}
	return s.routes[at]
}

// draftNext decides on the next input, unless the owner has to park it.
func (w *World) draftNext(c cursor) (commits []func() bool, ok bool) {
	r := &w.log[c.partition][c.read.Offset(c.topic, c.number)]
	in, err := c.owner.core.Input(r)
	if err != nil {
		return nil, false // The end of the run reports an input that stays parked.
	}
	streams := slices.DeleteFunc(slices.Clone(c.route(r, c.owner.core.Streams(&in))), func(stream string) bool { return c.dutyOf(stream) != c.duty })
	for _, stream := range streams {
		w.fireBefore(c.owner, stream, in)
	}
	for _, stream := range streams {
		commit := w.decide(c.owner, &task{decided{stream, identityOf(r)}, in, describe(r)})
		if commit == nil {
			return nil, false
		}
		w.coverage.reach(c.service, "On", in.Topic, in.Type)
		commits = append(commits, commit)
	}
	return commits, true
}

func (w *World) readNext(c cursor) bool {
	commits, ok := w.draftNext(c)
	for _, commit := range commits {
		commit()
	}
	if ok {
		c.read.Set(c.topic, c.number, c.read.Offset(c.topic, c.number)+1)
	}
	return ok
}

// readOne lets one partition overtake the others.
func (w *World) readOne(s step) {
	if open := w.backlog(); len(open) > 0 {
		for c := pick(s, open); w.readNext(c) && slices.Contains(w.backlog(), c); {
			continue
		}
	}
}

// drain lets all services decide on their inputs, until there are no more.
func (w *World) drain() {
	for moved := true; moved; {
		moved = false
		for _, c := range w.backlog() {
			moved = slices.Contains(w.backlogOf(c.duty), c) && w.readNext(c) || moved // A timer may have made its duty read it.
		}
		moved = moved || w.backfill()
	}
}

// stall pauses an owner between a decision and its append, for so long that it is replaced.
func (w *World) stall(s step) {
	open := w.backlog()
	if len(open) == 0 {
		return
	}
	c := pick(s, open)
	commits, _ := w.draftNext(c)
	w.stalled = append(w.stalled, commits...)
	w.tell("%s stalls during a decision", c.owner.name)
	w.replaceOwner(c.duty)
}

// take removes the element that a step selects, if there is one.
func take[T any](s step, from *[]T) (taken T, found bool) {
	if len(*from) == 0 {
		return taken, false
	}
	i := s.choice % len(*from)
	taken = (*from)[i]
	*from = slices.Delete(*from, i, i+1)
	return taken, true
}

func (w *World) wake(s step) {
	if commit, found := take(s, &w.stalled); found {
		commit()
	}
}
