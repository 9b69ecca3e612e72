package framework

import (
	"hash/crc32"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// Calls and timers are derived by folding, so another release may derive them at other events, and thus with other
// keys. Each event therefore records those that its writer's state asks for after it, and those that it has ended:
//
//	ce_effects: CHECKSUM FOLD call:charge=KEY,done,ended timer:remind=KEY
//
// A fold takes these keys and outcomes in place of its own. For the code that has written the events the two agree,
// so its rows equal those of version 0.5, which ignores the attribute.
const (
	journalAttribute = "effects"
	maxJournalBytes  = 4<<10 - len("ffffffff ffffffff ") // The log limits an attribute to 4 KiB.
	// ownFold replaces FOLD in a decoded attribute if the writer had the reader's declarations and version.
	ownFold = "own"
)

// journalChecksum ties the attribute to the id of its event. A correction that an operator appends with the headers of an
// earlier event would otherwise bring back that event's keys, and its own call would count as done.
func journalChecksum(id string) string {
	return strconv.FormatUint(uint64(crc32.ChecksumIEEE([]byte(id))), 16)
}

func (d *Definition) foldID() string { return foldIDOf(d.describe()) }

func foldIDOf(release deploy.Description) string { return release.FoldID()[:8] }

// encodeJournal returns the attribute of an event with these entries.
func (c *Core) encodeJournal(id string, entries []byte) string {
	return strings.TrimSpace(journalChecksum(id) + " " + c.foldID + " " + string(entries))
}

// decodeJournal returns an event's attribute without its checksum, or "" if it was written for another event.
func (c *Core) decodeJournal(id string, attribute []byte) string {
	checksum, text, _ := strings.Cut(string(attribute), " ")
	if checksum != journalChecksum(id) {
		return ""
	}
	if fold, entries, _ := strings.Cut(text, " "); fold == c.foldID {
		return ownFold + " " + entries
	}
	return text
}

// unrecorded has a row for each pending call or timer that no event records, because a refold or another release's event
// has started it. Its key is the stream, unrecordedPart and the effect, and its value is a writer. It shares the table of the
// commands' results, since version 0.5 cannot divide a state with a table that it does not know.
var unrecorded = commandResults

const unrecordedPart = "unrecorded"

// These are the writers of an event at which an unrecorded occurrence starts.
const (
	byOtherFold = "other"
	// byOwnFold had the same declarations and version, and yet has not asked for it. Its code must have been different.
	byOwnFold = "own"
	// byUnknown has recorded nothing, so it may be making the call under another key.
	byUnknown = "unknown"
)

// unrecordedWriter returns the writer of an unrecorded occurrence, or "" if there is none.
func unrecordedWriter(tx *state.Tx, stream, effect string) string {
	writer, _ := unrecorded.Get(tx, stream, unrecordedPart, effect)
	return writer
}

// allUnrecorded yields the stream and the effect of each such row.
func allUnrecorded(tx *state.Tx) iter.Seq2[string, string] {
	return func(yield func(stream, effect string) bool) {
		for key := range unrecorded.Scan(tx) {
			if len(key) == 3 && key[1] == unrecordedPart && !yield(key[0], key[2]) {
				return
			}
		}
	}
}

// standInPart takes the place of unrecordedPart in a row which says that an unclaimed occurrence has stood in for the
// one that the state asked for. The row's value is the time of that event.
const standInPart = "stand-in"

// allStandIns yields the newest stand-in of each stream and effect.
func allStandIns(tx *state.Tx) iter.Seq2[standIn, time.Time] {
	return func(yield func(standIn, time.Time) bool) {
		for key, value := range unrecorded.Scan(tx) {
			if len(key) != 3 || key[1] != standInPart {
				continue
			}
			if at, err := time.Parse(time.RFC3339Nano, value); err == nil && !yield(standIn{key[0], key[2]}, at) {
				return
			}
		}
	}
}

// An occurrence is one call, or one setting of a timer. The zero value stands for none.
type occurrence struct {
	key  string
	done bool // the call has its outcome, or the timer has fired
}

// skipped takes the place of an occurrence that FromNowOn has left out.
var skipped = occurrence{done: true}

func (o occurrence) exists() bool { return o != occurrence{} }

// readJournal returns what an event's attribute says about one effect, such as "call:charge".
func readJournal(text, effect string) (ended, current occurrence) {
	for entry := range strings.FieldsSeq(text) {
		if name, value, _ := strings.Cut(entry, "="); name == effect {
			key, flags, _ := strings.Cut(value, ",")
			if o := (occurrence{key, strings.Contains(flags, "done")}); strings.Contains(flags, "ended") {
				ended = o
			} else {
				current = o
			}
		}
	}
	return ended, current
}

// An unclaimed occurrence is a recorded one that the state does not ask for. If the state does so later, it gets
// this one, unless that is spent.
type unclaimed struct {
	Key   string `json:"key"`
	Done  bool   `json:"done,omitempty"`
	Ended bool   `json:"ended,omitempty"` // its writer has stopped asking for it
	// Request is what this release would have sent, or the due time of a Timer. It is "" if that says nothing.
	Request string `json:"request,omitempty"`
	// Superseded says that the state has had this occurrence before, or that its request has changed after the end.
	Superseded bool `json:"superseded,omitempty"`
}

// follow applies the rule of a Call: a pending one keeps its key, and another request after its end is another call.
func (u *unclaimed) follow(isOutcome bool, request string) {
	if u.Done = u.Done || isOutcome; !u.Done && !u.Ended {
		u.Request = request
	} else if u.Request != "" && u.Request != request {
		u.Superseded = true
	}
}

func (u *unclaimed) isSpent() bool { return u.Superseded && (u.Done || u.Ended) }

// A journal reconciles the calls and timers of one stream with one event.
type journal struct {
	tx        *state.Tx
	stream    string
	at        time.Time // of the event
	text      string    // the event's attribute
	draft     *[]byte   // gets the attribute if the event is not stored yet; else nil
	unclaimed map[string]unclaimed
	fromNow   []string
	observe   func(effect string, result foldedEffect) // may be nil
}

// A foldedEffect is what the fold of one event has made of a call or a timer.
type foldedEffect struct {
	own, next occurrence // before and after the event
	unclaimed unclaimed
}

// An effectStep is the fold of one event for one call or timer.
type effectStep struct {
	*journal
	effect          string
	ended, recorded occurrence
	// held is the key of a call that waits for a new version. A draft must not record it, which would end the wait.
	held string
}

func (j *journal) step(effect string) effectStep {
	ended, recorded := readJournal(j.text, effect)
	return effectStep{journal: j, effect: effect, ended: ended, recorded: recorded}
}

func (j *journal) writer() string {
	switch fold, _, _ := strings.Cut(j.text, " "); fold {
	case "":
		return byUnknown
	case ownFold:
		return byOwnFold
	}
	return byOtherFold
}

func (j *journal) put(effect string, u unclaimed) {
	if j.unclaimed == nil {
		j.unclaimed = map[string]unclaimed{}
	}
	j.unclaimed[effect] = u
}

// keepEnded keeps the occurrence that the event ends, for a state that has none. It precedes the fold, which may change the request.
func (s effectStep) keepEnded(request func() string) {
	if !s.ended.exists() {
		return
	}
	u := s.unclaimed[s.effect]
	if u.Key != s.ended.key {
		u = unclaimed{Key: s.ended.key, Request: request()}
	}
	u.Done, u.Ended = s.ended.done, true
	s.put(s.effect, u)
}

// resume returns the state's occurrence as the event leaves it.
func (s effectStep) resume(own occurrence) occurrence {
	if own.exists() && s.ended.exists() && (s.ended.done || !own.done) {
		return s.ended
	}
	return own
}

// settle returns the occurrence that counts after the event. own is the result of resume, and next is what the fold
// alone has derived from it. isOutcome reports whether the event is the outcome of a key.
func (s effectStep) settle(own, next occurrence, isOutcome func(key string) bool, request func() string) occurrence {
	// A pending occurrence in the log does not replace a finished one. The state would send its old request under
	// the new key, and a timer would fire at once.
	staysDone := next.done && next != skipped && !s.recorded.done
	isIdle := !next.exists() || staysDone
	u, isKept := s.unclaimed[s.effect]
	if isIdle && s.recorded.exists() {
		if isKept = true; u.Key != s.recorded.key {
			u = unclaimed{Key: s.recorded.key, Request: request()}
		}
		u.Done, u.Superseded = s.recorded.done, u.Superseded || own.key == u.Key
	}
	if isKept {
		u.Ended = u.Ended || u.Key == s.ended.key
		u.follow(isOutcome(u.Key), request())
		if s.unclaimed = deleteKey(s.unclaimed, s.effect); isIdle && u.Key != next.key && (!u.Superseded || !u.Ended) {
			s.put(s.effect, u)
		}
	}
	isUnknown := false
	switch {
	case isIdle:
	case s.recorded.exists():
		next = s.recorded
	case next.key == own.key:
	case isKept && !u.isSpent():
		next = occurrence{u.Key, u.Done}
	case s.draft == nil && own.key == "" && slices.Contains(s.fromNow, s.effect):
		next = skipped
	default:
		isUnknown = true
	}
	// If another release still records the occurrence, the log shows that it is the same one.
	isShown := s.recorded.exists() && !u.Ended && s.writer() != byOwnFold
	if isKept && next.key == u.Key && own.key != u.Key && !isShown && s.draft == nil {
		unrecorded.Put(s.tx, timeKey(s.at), s.stream, standInPart, s.effect)
	}
	s.record(own, next, isUnknown)
	return next
}

// record writes the entries of a draft. For a stored event, it notes whether the log knows the pending occurrence.
func (s effectStep) record(own, next occurrence, isUnknown bool) {
	switch {
	case s.draft != nil:
		if own.key != next.key {
			s.write(own, ",ended")
		}
		s.write(next, "")
	case isUnknown:
		unrecorded.Put(s.tx, s.writer(), s.stream, unrecordedPart, s.effect)
	case own.key != "" && (next != own || next.done || s.recorded.exists()) && unrecordedWriter(s.tx, s.stream, s.effect) != "":
		unrecorded.Delete(s.tx, s.stream, unrecordedPart, s.effect)
	}
	if s.observe != nil {
		s.observe(s.effect, foldedEffect{own, next, s.unclaimed[s.effect]})
	}
}

// isRecordable reports whether the attribute can hold the key. It may be the id of an imported event, which can have any characters.
func (o occurrence) isRecordable() bool {
	return o.key != "" && !strings.ContainsFunc(o.key, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func (s effectStep) write(o occurrence, flags string) {
	if !o.isRecordable() || o.key == s.held {
		return
	}
	if o.done {
		flags = ",done" + flags
	}
	text := *s.draft
	if len(text) > 0 {
		text = append(text, ' ')
	}
	if text = append(text, s.effect+"="+o.key+flags...); len(text) <= maxJournalBytes {
		*s.draft = text
	}
}

// FromNowOn makes a call or a timer leave out the past, so that a new welcome mail does not go to every old customer.
// It applies to a stream once a release that has it appends the event that makes its condition true, or that sets
// or moves the timer. A stream whose condition stays true is thus left out for good, which NewCall and NewTimer
// avoid. Keep the line for good.
func (c *Entity[S]) FromNowOn(name string) {
	c.checkEffect("FromNowOn", name)
	c.fromNow = append(c.fromNow, name)
}

// AllowRepeat lets a release start a call or a timer for the past events of streams that have had it before, or that
// FromNowOn has left out. Delete the line once it has been deployed.
func (c *Entity[S]) AllowRepeat(name string) {
	c.checkEffect("AllowRepeat", name)
	c.repeats = append(c.repeats, name)
}

func (c *Entity[S]) checkEffect(method, name string) {
	if len(c.effectNames([]string{name})) == 0 {
		mistake("%s comes after the Call, Timer or Timeout with the name %q", method, name)
	}
}

// effectNames returns the stored names of the calls and timers that have these names. A renamed one also has its
// first name, which the findings of the check use.
func (c *Entity[S]) effectNames(names []string) (effects []string) {
	add := func(kind deploy.Kind, name string) {
		if slices.Contains(names, name) || slices.Contains(names, c.firstNames.of(kind, name)) {
			effects = append(effects, c.firstNames.effect(kind, name))
		}
	}
	for i := range c.calls {
		add(deploy.Call, c.calls[i].effect.Name)
	}
	for _, t := range c.timers {
		add(deploy.Timer, t.name)
	}
	return effects
}
