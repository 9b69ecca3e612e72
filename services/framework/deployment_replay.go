package framework

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/survey"
	"github.com/stela-db/stela/services/state"
)

var (
	// effectTraces has what a replay has found out, by stream and effect.
	effectTraces = state.NewLocalTable[effectTrace]("trace")
	// possibleCalls has the call that each event would have started, by stream and key. The outcomes
	// that version 0.5 has written name only their key.
	possibleCalls = state.NewLocalTable[string]("possible")
)

type effectTrace struct {
	Stored    bool   // an event records the effect, or has its outcome
	Outcome   string // the key of the last outcome
	IsOpen    bool   // the fold has not asked for that key so far
	Unmatched int64  // outcomes for which it has not
	Differs   bool   // see the fact of that name
	// These describe the stream's last event. See the facts of the same names.
	Withdrawn, Unclaimed, LeftOut bool
}

// A historyReplay folds one partition of an entity's topic with a new release, and neither decides nor calls.
type historyReplay struct {
	core    *Core
	effects []string        // that the probes ask about, including those that the release lacks
	records []client.Record // the batch that is being folded
	folded  map[string]foldedEffect
}

// replayPartition implements survey.Component.Replay.
func replayPartition(d Definition, partition survey.Partition, probes []*deploy.Probe) error {
	decoder, _ := d.decoder(d.Topic)
	h := &historyReplay{folded: map[string]foldedEffect{}}
	for _, p := range probes {
		if p.Effect != "" && !slices.Contains(h.effects, p.Effect) {
			h.effects = append(h.effects, p.Effect)
		}
	}
	fold := d.foldFor(func(effect string, result foldedEffect) { h.folded[effect] = result })
	d.Partitioned, d.Fold = nil, func(tx *state.Tx, e event.StoredEvent) error {
		clear(h.folded)
		err := fold(tx, e)
		h.trace(tx, &e)
		return err
	}
	h.core = &Core{definition: d, database: partition.Database, foldID: foldIDOf(partition.Own), decoders: map[string]event.Decoder{d.Topic: decoder}}
	if _, err := h.core.dropUnread(partition.Dropped); err != nil {
		return err
	}
	err := partition.Read(func(r *client.Record) error {
		if h.records = append(h.records, *r); len(h.records) < maxFoldRecords {
			return nil
		}
		return h.flush()
	})
	if err = cmp.Or(err, h.flush()); err != nil {
		return err
	}
	return h.count(probes)
}

func (h *historyReplay) flush() error {
	defer func() { h.records = h.records[:0] }()
	return h.core.Fold(h.records)
}

// trace notes the outcomes in an event that has just been folded, and whether the fold knows their keys.
func (h *historyReplay) trace(tx *state.Tx, e *event.StoredEvent) {
	i, _ := slices.BinarySearchFunc(h.records, e.Offset, func(r client.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
	origin, _ := h.records[i].LastHeader("ce_" + originAttribute)
	responding, _ := possibleCalls.Get(tx, e.Stream, e.Causation)
	for _, effect := range h.effects {
		ended, recorded := readJournal(e.Effects, effect)
		if e.Type == callStartedType && !recorded.exists() {
			continue
		}
		folded, outcome := h.folded[effect], occurrence{e.Causation, true}
		before, _ := effectTraces.Get(tx, e.Stream, effect)
		t := before
		if e.Causation != t.Outcome && (ended == outcome || recorded == outcome || responding == effect || strings.Replace(string(origin), "-", ":", 1) == effect) {
			if t.Outcome, t.IsOpen = e.Causation, folded.own.key != e.Causation; t.IsOpen {
				t.Unmatched++
			}
		}
		if t.IsOpen && folded.next.key == t.Outcome {
			t.IsOpen, t.Unmatched = false, t.Unmatched-1
		}
		// A long attribute may have had no room for the effect.
		if strings.HasPrefix(e.Effects, ownFold+" ") && len(e.Effects) < maxJournalBytes/2 {
			t.Differs = t.Differs || recorded.exists() != folded.next.isRecordable()
		}
		t.Withdrawn = recorded.exists() && !recorded.done && folded.next.key != recorded.key
		t.Unclaimed = folded.unclaimed.Done && !folded.unclaimed.isSpent()
		t.LeftOut = folded.next == skipped
		if t.Stored = t.Stored || t.Outcome != "" || ended.exists() || recorded.exists(); t != before {
			effectTraces.Put(tx, t, e.Stream, effect)
		}
		if isCall(effect) && !recorded.exists() {
			possibleCalls.Put(tx, effect, e.Stream, callKey(h.core.definition.StoredName(), effect, e))
		}
	}
}

func isCall(effect string) bool { return strings.HasPrefix(effect, deploy.Call.Effect("")) }

// count adds what the replay has found to the probes.
func (h *historyReplay) count(probes []*deploy.Probe) error {
	tx := h.core.database.Begin()
	defer tx.Discard()
	add := func(fact deploy.Fact, effect, stream string, count int64) {
		for _, p := range probes {
			if p.Fact == fact && p.Effect == effect && count > 0 {
				p.Add(count, stream)
			}
		}
	}
	for key, t := range effectTraces.Scan(tx) {
		if t.Stored || t.Differs {
			add(deploy.Stored, key[1], key[0], 1)
		}
		if t.LeftOut {
			add(deploy.LeftOut, key[1], key[0], 1)
		}
		add(deploy.Unmatched, key[1], key[0], t.Unmatched)
		if t.Differs {
			add(deploy.Differs, key[1], key[0], 1)
		}
		if t.Withdrawn {
			add(deploy.Withdrawn, key[1], key[0], 1)
		}
		if t.Unclaimed {
			add(deploy.Unclaimed, key[1], key[0], 1)
		}
	}
	for in := range h.core.Timers(tx) {
		if in.Time.After(time.Now()) {
			break
		}
		add(deploy.Overdue, h.core.definition.firstNames.effect(deploy.Timer, in.Type), in.Stream, 1)
	}
	parked := map[string]bool{}
	for p := range allParked(tx, state.ParkedEvents) {
		stream := string(p.Record().Key)
		add(deploy.Parked, "", stream, 1)
		parked[stream] = true
	}
	for stream, effect := range allUnrecorded(tx) {
		if parked[stream] { // Its outcome may be among the parked events.
			continue
		}
		t, _ := effectTraces.Get(tx, stream, effect)
		if add(deploy.Starts, effect, stream, 1); t.Unmatched > 0 {
			add(deploy.RepeatsUnmatched, effect, stream, 1)
		}
		switch unrecordedWriter(tx, stream, effect) {
		case byUnknown:
			add(deploy.StartsUnknown, effect, stream, 1)
		case byOwnFold:
			add(deploy.StartsOwn, effect, stream, 1)
		}
		if t.Unmatched > 0 || t.Stored && isCall(effect) || t.Outcome != "" && h.isDue(tx, stream, effect) {
			add(deploy.Repeats, effect, stream, 1)
		}
	}
	return tx.Err()
}

func (h *historyReplay) isDue(tx *state.Tx, stream, effect string) bool {
	d := &h.core.definition
	return slices.ContainsFunc(d.timers, func(s schedule) bool {
		return d.firstNames.effect(deploy.Timer, s.name) == effect && d.timersOf(tx, stream)[s.name].At.Add(s.delay).Before(time.Now())
	})
}
