package frameworktest

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// decided names an input of one stream, together with its repeats.
type decided struct{ stream, identity string }

// A decision is one result of an input. An input without events may have several.
type decision struct {
	offset int64 // of the input's record; -1 if it has none
	before int64 // the number of events that the stream had
	events int64
}

func hasEvents(d decision) bool { return d.events > 0 }

func identityOf(r *client.Record) string {
	if id, found := r.LastHeader(event.HeaderID); found {
		return fmt.Sprintf("%s %q %s", r.Topic, r.Key, id)
	}
	return fmt.Sprintln(r.Topic, r.Partition, r.Offset)
}

func describe(r *client.Record) string {
	eventType, _ := r.LastHeader(event.HeaderType)
	return fmt.Sprintf("%s/%s %s %s", r.Topic, r.Key, eventType, r.Value)
}

func (w *World) record(s *service, t *task, d decision) {
	if hasEvents(d) && slices.ContainsFunc(s.decisions[t.decided], hasEvents) {
		w.fail("%s has taken effect twice in %s %s", t.text, s.name, t.stream)
	}
	s.decisions[t.decided] = append(s.decisions[t.decided], d)
}

// streamsOf returns the streams to which a version sends a record.
func (v *version) streamsOf(r *client.Record) ([]string, error) {
	if !slices.Contains(v.Inputs, r.Topic) {
		return nil, nil
	}
	in, err := v.decoder.Input(r)
	if err != nil {
		return nil, err
	}
	return v.decoder.Streams(&in), nil
}

// checkGuarantee looks for a run without faults that has the same events. It picks one of the recorded
// decisions for each input, such that each saw the events of all earlier inputs of its partition.
func (w *World) checkGuarantee(s *service) {
	w.checkParked(s)
	type order struct {
		partition
		stream string
		added  bool // An added reaction catches up on what the old version has passed over.
	}
	reached := map[order]int64{}
	for n := range w.records {
		r := &w.records[n]
		streams, err := s.newest().streamsOf(r)
		if err != nil {
			w.fail("%s parks %s: %w", s.name, describe(r), err)
		}
		former, _ := s.versions[0].streamsOf(r) // The first version may have parked it.
		for _, stream := range s.route(r, streams) {
			o := order{partition{r.Topic, r.Partition}, stream, len(former) == 0}
			if o.added && r.Offset < s.dutyOf(stream).start.Offset(r.Topic, r.Partition) {
				continue
			}
			all := s.decisions[decided{stream, identityOf(r)}]
			if i := slices.IndexFunc(all, hasEvents); i >= 0 && all[i].offset < r.Offset {
				continue // It repeats a record that has taken effect.
			} else if i >= 0 && all[i].offset == r.Offset {
				all = all[i : i+1]
			}
			i := slices.IndexFunc(all, func(d decision) bool { return d.offset == r.Offset && d.before >= reached[o] })
			switch {
			case len(all) == 0:
				w.fail("%s %s has never decided on %s", s.name, stream, describe(r))
			case i < 0:
				w.fail("%s %s has decided on %s before an earlier input of that partition", s.name, stream, describe(r))
			}
			reached[o] = all[i].before + all[i].events
		}
	}
}

func (w *World) checkParked(s *service) {
	w.Read(s.name, func(tx *state.Tx) {
		for stream := range tx.ParkedStreams(state.ParkedEvents) {
			for p := range tx.Parked(state.ParkedEvents, stream) {
				w.fail("%s parks %s: %s", s.name, describe(new(p.Record())), p.Reason)
			}
		}
	})
}

// checkStates compares each instance with the observer.
func (w *World) checkStates(s *service) {
	for _, i := range s.instances {
		if i.holder != nil { // Rows that a deletion has missed then count twice.
			w.loadAll(i)
		}
		w.catchUp(i)
		w.Read(s.name, func(rebuilt *state.Tx) {
			w.read(i.core, func(live *state.Tx) {
				difference, err := state.Compare(live, rebuilt)
				if w.check(err); difference != nil {
					w.fail("row %s is %s in %s, but %s after a rebuild: a fold must depend only on its arguments, not on how streams interleave, and a changed fold needs another number if it has SetStateVersion",
						difference.Key, difference.Left, i.name, difference.Right)
				}
			})
		})
	}
}
