package framework

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

type (
	// A parcel is sent in rounds, and each round has steps.
	parcel struct {
		ID              string
		Round, Step     int
		Opened          time.Time
		Paid, Reminders int // in this round
	}
	parcelRound struct {
		ID    string
		Round int
	}
	roundOpened struct {
		parcelRound
		At time.Time
	}
	stepTaken    struct{}
	parcelPaid   struct{}
	reminderSent parcelRound
)

// A tariff is a release of a service that charges for each round of a parcel, and sends one reminder.
type tariff struct {
	from, to  int  // the steps at which the call and the timer are wanted; to is 0 for all later ones
	stride    int  // what the fold adds for a step, beyond 1
	guarded   bool // an outcome ends the condition
	isTimeout bool
	isSilent  bool // the timer appends nothing, and so records no call
	keyed     bool
	declare   func(*Entity[parcel])
	// ignoresJournal and omitsJournal together make it a release of version 0.5.
	ignoresJournal, omitsJournal bool
}

func (r tariff) asVersion05() tariff {
	r.ignoresJournal, r.omitsJournal = true, true
	return r
}

func (r tariff) wants(s parcel, outcomes int) bool {
	return s.Round > 0 && s.Step >= r.from && (r.to == 0 || s.Step < r.to) && (!r.guarded || outcomes == 0)
}

func (r tariff) component(charge func(context.Context, string, parcelRound) (bool, error)) Component {
	c := NewEntity[parcel]("parcels")
	c.SetTopic("parcels", 2)
	version := 1 + r.from + 10*r.to + 100*r.stride
	if r.guarded {
		version += 1000
	}
	c.SetStateVersion(version)
	Event(c, "opened", func(s *parcel, e roundOpened) { *s = parcel{ID: e.ID, Round: e.Round, Opened: e.At} })
	Event(c, "stepped", func(s *parcel, _ stepTaken) { s.Step += 1 + r.stride })
	Event(c, "paid", func(s *parcel, _ parcelPaid) { s.Paid++ })
	Event(c, "reminded", func(s *parcel, _ reminderSent) { s.Reminders++ })
	Command(c, "open", func(d *Decider, s parcel, _ struct{}) error {
		return d.Append(roundOpened{parcelRound{d.Stream(), s.Round + 1}, d.Now()})
	})
	Command(c, "step", func(d *Decider, _ parcel, times int) error {
		return d.Append(slices.Repeat([]any{stepTaken{}}, max(1, times))...)
	})
	Call(c, "charge", func(s parcel) (parcelRound, bool) { return parcelRound{s.ID, s.Round}, r.wants(s, s.Paid) }, charge,
		func(d *Decider, _ parcel, _ bool) error { return d.Append(parcelPaid{}) }, func(e *Effect) { e.ownIDs = !r.keyed })
	remind := func(d *Decider, s parcel) error {
		if r.isSilent {
			return nil
		}
		return d.Append(reminderSent{s.ID, s.Round})
	}
	if r.isTimeout {
		Timeout(c, "remind", time.Second, func(s parcel) bool { return r.wants(s, s.Reminders) }, remind)
	} else {
		Timer(c, "remind", func(s parcel) (time.Time, bool) { return s.Opened.Add(time.Second), r.wants(s, s.Reminders) }, remind)
	}
	applyOr(c, r.declare, nil)
	return tariffEntity{c, r}
}

type tariffEntity struct {
	*Entity[parcel]
	tariff
}

func (c tariffEntity) Definition() Definition {
	d := c.Entity.Definition()
	fold := d.Fold
	d.Fold = func(tx *state.Tx, e event.StoredEvent) error {
		if c.ignoresJournal {
			e.Effects = ""
		}
		err := fold(tx, e)
		if draft, ok := e.Data.(*encoded); ok && c.omitsJournal {
			draft.journal = nil
		}
		return err
	}
	return d
}

// A parcelLog is one stream, which releases fold and append to without a server.
type parcelLog struct {
	t       *testing.T
	records []client.Record
	keys    []string // of all calls that have been pending, in the order of their first appearance
}

func (l *parcelLog) fold(r tariff) (Component, *Core) {
	c := r.component(func(context.Context, string, parcelRound) (bool, error) { return true, nil })
	d := c.Definition()
	core := &Core{definition: d, database: state.NewScratch(), decoders: d.Decoders, ledger: &progress.Ledger{}, foldID: d.foldID()}
	succeed(l.t, core.Fold(slices.Clone(l.records)))
	return c, core
}

// run takes actions such as "open step respond fire" with a release. It returns what is pending afterwards,
// such as "call 1, timer", where 1 stands for the first key.
func (l *parcelLog) run(r tariff, actions string) string {
	c, core := l.fold(r)
	pending := func() (inputs map[string]Input, words []string) {
		tx := core.database.Begin()
		defer tx.Discard()
		inputs = map[string]Input{}
		effect := core.definition.Effects[0]
		if intent, found := effect.intentOf(tx, "p"); found {
			outcome, err := effect.Call(l.t.Context(), intent)
			succeed(l.t, err)
			if !slices.Contains(l.keys, intent.Cause.ID) {
				l.keys = append(l.keys, intent.Cause.ID)
			}
			inputs["respond"], words = effect.Input(intent, outcome), append(words, fmt.Sprint("call ", 1+slices.Index(l.keys, intent.Cause.ID)))
		}
		for in := range core.Timers(tx) {
			inputs["fire"], words = in, append(words, "timer")
		}
		return inputs, words
	}
	for action := range strings.FieldsSeq(actions) {
		inputs, _ := pending()
		in, found := inputs[action]
		if !found && (action == "respond" || action == "fire") {
			continue
		} else if !found {
			command, err := c.NewCommand(action, "p", fmt.Sprint(len(l.records)), nil)
			succeed(l.t, err)
			in = Input{StoredEvent: command}
		}
		draft, err := core.Decide("p", []Input{in}, time.Unix(int64(1000+10*len(l.records)), 0))
		succeed(l.t, err)
		for _, e := range draft.Events {
			record := client.Record{Topic: "parcels", Offset: int64(len(l.records)), Key: []byte("p"), Value: e.Data}
			own := []client.Attribute{{Name: "id", Value: e.ID}, {Name: "type", Value: e.Type}, {Name: "source", Value: e.Source}, {Name: "time", Value: e.Time.Format(timeFormat)}}
			for _, a := range slices.Concat(own, e.Extensions) {
				record.Headers = append(record.Headers, client.Header{Name: "ce_" + a.Name, Value: []byte(a.Value)})
			}
			l.records = append(l.records, record)
			succeed(l.t, core.Fold([]client.Record{record}))
		}
	}
	_, words := pending()
	return cmp.Or(strings.Join(words, ", "), "nothing")
}

func TestRefoldKeepsRecordedEffects(t *testing.T) {
	fromNow := tariff{declare: func(c *Entity[parcel]) { c.FromNowOn("charge"); c.FromNowOn("remind") }}
	never := tariff{from: 9}
	for name, c := range map[string]struct {
		first, second       tariff
		before, after, want string
	}{
		"a later condition":                     {tariff{}, tariff{from: 1}, "open step", "", "call 1, timer"},
		"an earlier condition":                  {tariff{from: 1}, tariff{}, "open step", "", "call 1, timer"},
		"a condition that holds only later":     {tariff{}, tariff{from: 2}, "open step", "step", "call 1, timer"},
		"another fold":                          {tariff{from: 2}, tariff{from: 2, stride: 1}, "open step step", "", "call 1, timer"},
		"finished before a later condition":     {tariff{}, tariff{from: 1}, "open respond fire step", "", "nothing"},
		"finished before a future event":        {tariff{}, tariff{from: 1}, "open respond fire", "step", "nothing"},
		"finished and ended":                    {tariff{to: 1}, tariff{from: 2}, "open respond fire step", "step", "nothing"},
		"ended by its outcome":                  {tariff{guarded: true}, tariff{from: 1}, "open respond fire", "step", "nothing"},
		"a timeout that has fired":              {tariff{isTimeout: true}, tariff{from: 1, isTimeout: true}, "open respond fire step", "", "nothing"},
		"a call with the stream's key":          {tariff{keyed: true}, tariff{from: 1, keyed: true}, "open respond fire step", "", "nothing"},
		"the next round after an unclaimed one": {tariff{guarded: true}, tariff{from: 1}, "open respond fire", "open step", "call 2, timer"},
		"the next round after a claimed one":    {tariff{}, tariff{to: 1}, "open respond fire step step", "open", "call 2, timer"},
		"a withdrawn call":                      {tariff{to: 1}, tariff{from: 2}, "open step", "step", "call 1, timer"},
		"a new condition for the past":          {never, tariff{}, "open step", "", "call 1, timer"},
		"from now on, in an old stream":         {never, fromNow, "open step", "step", "nothing"},
		"from now on, in a new stream":          {never, fromNow, "", "open step", "call 1, timer"},
		"from now on, with recorded ones":       {tariff{from: 1}, fromNow, "open step", "", "call 1, timer"},
	} {
		l := parcelLog{t: t}
		l.run(c.first, c.before)
		if got, refolded := l.run(c.second, c.after), l.run(c.second, ""); got != c.want || refolded != c.want {
			t.Errorf("%s: pending are %s, and after another refold %s; want %s", name, got, refolded, c.want)
		}
	}
}

// The outcome is the first event that names a call which a refold has started.
func TestRollbackKeepsTheOutcomeOfAnUnrecordedCall(t *testing.T) {
	l := parcelLog{t: t}
	l.run(tariff{from: 1}, "open")
	l.run(tariff{guarded: true}, "respond fire")
	if got := l.run(tariff{from: 1}, "step"); got != "nothing" {
		t.Errorf("pending are %s", got)
	}
}

// The second release asks for a further call. The first one must not send its finished request again with that key.
func TestFinishedCallDoesNotTakeAPendingKey(t *testing.T) {
	l := parcelLog{t: t}
	l.run(tariff{}, "open respond fire")
	l.appendCopy("further", `{"ID":"p","Round":1,"At":"1970-01-01T00:16:40Z"}`)
	headers := l.records[len(l.records)-1].Headers
	headers[slices.IndexFunc(headers, func(h client.Header) bool { return h.Name == "ce_effects" })].Value = []byte(journalChecksum("further") + " other call:charge=sent")
	if got := l.run(tariff{}, ""); got != "nothing" {
		t.Errorf("pending are %s", got)
	}
	if got := l.run(tariff{}, "open"); got != "call 2, timer" || l.keys[1] != "sent" {
		t.Errorf("after another request, pending are %s, of the keys %v", got, l.keys)
	}
}

// appendCopy appends an event as an operator might, with the headers of the first one and another id.
func (l *parcelLog) appendCopy(id, data string) {
	record := l.records[0]
	record.Offset, record.Value, record.Headers = int64(len(l.records)), []byte(data), slices.Clone(record.Headers)
	record.Headers[0] = client.Header{Name: event.HeaderID, Value: []byte(id)}
	l.records = append(l.records, record)
}

func TestCopiedJournalIsIgnored(t *testing.T) {
	for _, id := range []string{"correction", "ticket 7", "ticket,done"} {
		r, l := tariff{}, parcelLog{t: t}
		l.run(r, "open respond fire")
		l.appendCopy(id, `{"ID":"p","Round":2,"At":"2026-01-01T00:00:00Z"}`)
		if got := l.run(r, "step"); got != "call 2, timer" {
			t.Errorf("%s: pending are %s", id, got)
		}
		if with, without := l.rows(r), l.rows(r.asVersion05()); !reflect.DeepEqual(with, without) {
			t.Errorf("%s: the rows are\n%+v, but without the journal\n%+v", id, with, without)
		}
	}
}

func TestJournalIsBounded(t *testing.T) {
	longest := func(r tariff, actions string) (length int) {
		l := parcelLog{t: t}
		l.run(r, actions)
		for _, record := range l.records {
			attribute, _ := record.Header("ce_" + journalAttribute)
			length = max(length, len(attribute))
		}
		return length
	}
	if length := longest(tariff{}, strings.Repeat("open step respond fire ", 20)); length == 0 || length > 256 {
		t.Errorf("after 20 rounds, the attribute has %d bytes", length)
	}
	manyTimers := tariff{declare: func(c *Entity[parcel]) {
		for i := range 100 {
			Timeout(c, fmt.Sprint("wait", i), time.Hour, func(parcel) bool { return true }, func(*Decider, parcel) error { return nil })
		}
	}}
	if length := longest(manyTimers, "open step"); length < 4000 || length > 4096 {
		t.Errorf("with 100 timers, the attribute has %d bytes", length)
	}
}

// The findings of the check name a renamed call by its first name, so their lines must work with it.
func TestRenamedCallHasBothNames(t *testing.T) {
	for _, name := range []string{"debit", "charge"} {
		r := tariff{declare: func(c *Entity[parcel]) { c.RenameCall("debit", "charge"); c.AllowRepeat(name) }}
		if got := r.component(nil).Definition().declared.Repeats; !slices.Equal(got, []string{"call:debit"}) {
			t.Errorf("AllowRepeat(%q) applies to %v", name, got)
		}
	}
}

func randomTariff(random *rand.Rand) tariff {
	r := tariff{from: random.IntN(4), stride: random.IntN(2), guarded: random.IntN(3) == 0}
	if random.IntN(2) == 0 {
		r.to = r.from + 2 + random.IntN(2)
	}
	return r
}

func TestUnchangedCodeNeedsNoJournal(t *testing.T) {
	seeds := uint64(200)
	if testing.Short() {
		seeds = 12
	}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		r, l := randomTariff(random), parcelLog{t: t}
		r.keyed, r.isTimeout = seed%3 == 0, seed%2 == 0
		for range 20 {
			writer := []tariff{r, r, r.asVersion05()}[random.IntN(3)]
			l.run(writer, []string{"open", "step", "step", "respond", "fire"}[random.IntN(5)])
			if with, without := l.rows(r), l.rows(r.asVersion05()); !reflect.DeepEqual(with, without) {
				t.Fatalf("seed %d: the rows are\n%+v, but without the journal\n%+v", seed, with, without)
			}
		}
	}
}

func (l *parcelLog) rows(r tariff) (rows []any) {
	c, core := l.fold(r)
	tx := core.database.Begin()
	defer tx.Discard()
	row, _ := c.(tariffEntity).rows.Get(tx, "p")
	for key, call := range pendingCalls.Scan(tx) {
		rows = append(rows, key, call)
	}
	for key, timer := range timerRows.Scan(tx) {
		rows = append(rows, key, timer)
	}
	return append(rows, row)
}
