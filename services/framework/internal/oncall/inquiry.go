package oncall

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/calls"
)

const (
	// answerWait is how long a list waits for an owner that may be dead, or of a release that does not answer.
	answerWait = time.Second
	// Compaction keeps one record with each of these keys.
	inquiryPrefix = "attempts/"
	questionKey   = inquiryPrefix + "question"
	answerKey     = inquiryPrefix + "answer"
)

// An Inquiry finds the attempts of failing calls. The log has no record of each attempt, so only the instance that makes
// them knows. The others ask it through the checkpoint topic, which needs no address and no further login. Its
// readers may lack Read on the service's topic, so the records name neither streams nor errors.
type Inquiry struct {
	Workers []*calls.Worker
	// Write appends a record to the checkpoint topic without waiting. It returns false if the service has none.
	Write func(key string, value []byte) bool
	// IsPersonal says that an error may quote personal values, so that only the text in a note may be shown.
	IsPersonal bool
	Now        func() time.Time

	open sync.Map // has a *question for each id that waits for answers
}

// An inquiryRecord is a question or an answer. No entry of the checkpoint topic has a member with its name.
type inquiryRecord struct {
	Attempts struct {
		ID    string                       `json:"id"`
		Keys  []string                     `json:"keys,omitempty"`
		Calls map[string]calls.FailingCall `json:"calls,omitempty"`
	} `json:"attempts"`
}

type question struct {
	mu      sync.Mutex // guards found
	found   map[string]calls.FailingCall
	arrived chan struct{} // has an element after found has changed
}

func (q *Inquiry) own(keys []string) map[string]calls.FailingCall {
	found := map[string]calls.FailingCall{}
	for _, w := range q.Workers {
		maps.Copy(found, w.Failing(keys))
	}
	return found
}

// Complete replaces the values from the notes of calls by those of their workers. If an owner does not answer, the
// attempts stay those of the note, and the next one gets its latest time.
func (q *Inquiry) Complete(ctx context.Context, items []Item) {
	var keys, missing []string
	var active []*Item
	for i := range items {
		if it := &items[i]; it.Due.IsZero() && it.WaitsFor == "" {
			keys, active = append(keys, it.Key), append(active, it)
		}
	}
	found := q.own(keys)
	for _, it := range active {
		if _, isOwn := found[it.Key]; !isOwn && !it.FailingSince.IsZero() {
			missing = append(missing, it.Key)
		}
	}
	maps.Copy(found, q.ask(ctx, missing))
	now := q.Now().UTC()
	for _, it := range active {
		if live, isKnown := found[it.Key]; isKnown {
			it.addLive(&live, q.IsPersonal, now)
		} else if !it.FailingSince.IsZero() {
			it.NextAttempt = now.Add(calls.MaxPause)
		}
	}
}

func (q *Inquiry) ask(ctx context.Context, keys []string) map[string]calls.FailingCall {
	if len(keys) == 0 {
		return nil
	}
	var record inquiryRecord
	record.Attempts.ID, record.Attempts.Keys = rand.Text(), keys
	open := &question{found: map[string]calls.FailingCall{}, arrived: make(chan struct{}, 1)}
	q.open.Store(record.Attempts.ID, open)
	defer q.open.Delete(record.Attempts.ID)
	if !q.write(questionKey, &record) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	for {
		select {
		case <-open.arrived:
		case <-ctx.Done():
		}
		open.mu.Lock()
		found := maps.Clone(open.found)
		open.mu.Unlock()
		if ctx.Err() != nil || !slices.ContainsFunc(keys, func(key string) bool { _, ok := found[key]; return !ok }) {
			return found
		}
	}
}

func (q *Inquiry) write(key string, record *inquiryRecord) bool {
	value, err := json.Marshal(record)
	return err == nil && q.Write(key, value)
}

// Hear takes a new record of the checkpoint topic. It answers a question of another instance, and passes on an answer to its own.
func (q *Inquiry) Hear(r *client.Record) {
	var record inquiryRecord
	if !strings.HasPrefix(string(r.Key), inquiryPrefix) || json.Unmarshal(r.Value, &record) != nil {
		return
	}
	body := &record.Attempts
	stored, _ := q.open.Load(body.ID)
	if open, isOwn := stored.(*question); isOwn {
		open.mu.Lock()
		maps.Copy(open.found, body.Calls)
		open.mu.Unlock()
		select {
		case open.arrived <- struct{}{}:
		default:
		}
	} else if body.Calls, body.Keys = q.own(body.Keys), nil; len(body.Calls) > 0 {
		q.write(answerKey, &record)
	}
}
