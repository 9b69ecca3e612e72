package crossing

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

func mentions(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }

// reader returns a holder that does the same before and after the change.
func reader(read func(ctx context.Context, newest string) (string, error)) holder {
	return holder{
		advance: func(ctx context.Context, newest string) error {
			got, err := read(ctx, newest)
			if !strings.HasSuffix(got, newest) {
				return errors.Join(fmt.Errorf("got %q, want %s", got, newest), err)
			}
			return err
		},
		report: func(ctx context.Context) (string, error) { return read(ctx, "789") },
	}
}

func newGroup(p *topic) holder {
	return reader(func(ctx context.Context, newest string) (string, error) {
		c := p.kafka(kgo.ConsumerGroup("group-"+p.name), kgo.ConsumeTopics(p.name), kgo.DisableAutoCommit())
		defer c.Close()
		var values []byte
		for !strings.HasSuffix(digitsIn(values), newest) && ctx.Err() == nil {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, r.Value...) })
		}
		return digitsIn(values), c.CommitUncommittedOffsets(ctx)
	})
}

// openTransaction aborts one transaction, and leaves another open.
func (s *story) openTransaction() {
	ctx, c := s.t.Context(), s.ordinary.producer(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	s.t.Cleanup(c.Close)
	begin := func(key string) {
		s.check(errors.Join(c.BeginTransaction(), c.ProduceSync(ctx, s.ordinary.record(key, "other", "{}")).FirstErr()))
	}
	if s.name != "conversion" { // Aborted records prevent it, as the version's holder shows.
		begin("was-aborted")
		s.check(c.EndTransaction(ctx, kgo.TryAbort))
	}
	begin("was-open")
	s.commit = sync.OnceValue(func() error { return c.EndTransaction(ctx, kgo.TryCommit) })
}

func newTransaction(p *topic) holder {
	return holder{report: func(ctx context.Context) (string, error) {
		if p == p.events {
			c := p.kafka(kgo.TransactionalID(p.name))
			defer c.Close()
			err := errors.Join(c.BeginTransaction(), c.ProduceSync(ctx, p.record("k", "other", "{}")).FirstErr())
			if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
				return "refused", nil
			}
			return "accepted", err
		}
		report := "committed"
		if err := p.commit(); errors.Is(err, kerr.InvalidProducerIDMapping) || errors.Is(err, kerr.ProducerFenced) {
			report = "failed"
		} else if err != nil {
			return "", err
		}
		text, err := p.contents(p.name)
		return report + strings.Repeat(", visible", strings.Count(text, "was-open")) + strings.Repeat(", aborted but visible", strings.Count(text, "was-aborted")), err
	}}
}

// drain settles a queue's messages until none is left, and rejects some of them.
func (p *topic) drain(ctx context.Context, q *client.Queue, rejected string) (string, error) {
	var values []byte
	for {
		messages, err := q.Receive(ctx, p.name, 100, 0)
		if client.IsUnknownQueue(err) {
			return "unknown queue", nil
		} else if err != nil {
			return digitsIn(values), err
		}
		for i := range messages {
			m := &messages[i]
			outcome := client.Outcomes{Accept: []string{m.Receipt}}
			if values = append(values, m.Value...); strings.ContainsAny(digitsIn(m.Value), rejected) {
				outcome = client.Outcomes{Reject: outcome.Accept}
			}
			if _, err := q.Acknowledge(ctx, p.name, outcome); err != nil {
				return digitsIn(values), err
			}
		}
		if status, err := q.Describe(ctx); status.Backlog == 0 {
			return digitsIn(values), err
		}
	}
}

// noHold lets retention and compaction overtake a queue, which would otherwise stop them for all holders.
var noHold = map[string]string{"share.retention.hold.enable": "false"}

func newQueue(p *topic) holder {
	q := p.client().Queue("queue-" + p.name)
	_, err := q.Declare(p.t.Context(), client.QueueConfig{Topics: []string{p.name}, Configs: noHold})
	p.check(err)
	return reader(func(ctx context.Context, _ string) (string, error) {
		got, err := p.drain(ctx, q, "")
		if status, _ := q.Describe(ctx); status.Expired+status.Removed > 0 { // After an error the count is missing.
			got += ", with losses counted"
		}
		return got, err
	})
}

func newDeadLetters(p *topic) holder {
	q, config := p.client().Queue("failing-"+p.name), client.QueueConfig{Topics: []string{p.name}, DeadLetters: "dlq." + p.name, Configs: noHold}
	_, err := q.Declare(p.t.Context(), config)
	p.check(err)
	h := reader(func(ctx context.Context, _ string) (string, error) { return p.drain(ctx, q, "03") })
	h.report = func(ctx context.Context) (string, error) {
		_, declareErr := q.Declare(ctx, config)
		_, drainErr := p.drain(ctx, q, "")
		redriven, redriveErr := q.Redrive(ctx, 100)
		got, err := p.drain(ctx, q, "")
		if redriven.Postponed > 0 {
			got = strings.TrimSpace(fmt.Sprintf("%s %d postponed", got, redriven.Postponed))
		}
		if got == "" {
			got = fmt.Sprint(redriven.Lost, " lost")
		}
		return got, errors.Join(declareErr, drainErr, redriveErr, err)
	}
	return h
}

type response struct {
	status int
	tag    string
	body   []byte
}

func (p *topic) request(ctx context.Context, method, path, ifMatch, event string) (response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+p.cluster.HTTP(1)+"/v1/topics/"+p.name+path, strings.NewReader(event))
	if err != nil {
		return response{}, err
	}
	if request.Close = true; event != "" {
		request.Header = http.Header{"Content-Type": {"application/cloudevents+json"}, "If-Match": {ifMatch}}
	}
	got, err := http.DefaultClient.Do(request)
	if err != nil {
		return response{}, err
	}
	defer got.Body.Close()
	body, err := io.ReadAll(got.Body)
	return response{got.StatusCode, got.Header.Get("ETag"), body}, err
}

// newCursor keeps its cursor as text, like a program that stores it between runs.
func newCursor(p *topic) holder {
	query := url.Values{}
	return reader(func(ctx context.Context, _ string) (string, error) {
		if p == p.events {
			page, _, err := p.client().ReadEvents(ctx, p.name, client.EventsRequest{After: client.Cursor(query.Get("after"))})
			if refusal, ok := errors.AsType[*client.StatusError](err); ok {
				return fmt.Sprint("status ", refusal.Status), nil
			}
			var values []byte
			for i := range page.Events {
				values = append(values, page.Events[i].Data...)
			}
			query.Set("after", string(page.Cursor))
			return digitsIn(values), err
		}
		got, err := p.request(ctx, http.MethodGet, "/records?"+query.Encode(), "", "")
		if got.status != http.StatusOK {
			return fmt.Sprint("status ", got.status), err
		}
		var page struct{ Next string }
		err = json.Unmarshal(got.body, &page)
		query.Set("after", page.Next)
		return digitsIn(got.body), err
	})
}

const versionedKey = "versioned"

// newVersion holds the entity tag of a stream at version 1. If the change removes events, another writer
// brings the stream to that number again.
func newVersion(p *topic) holder {
	const path = "/streams/" + versionedKey
	tag := `"1"`
	write := func(ctx context.Context) error {
		c := p.producer()
		defer c.Close()
		return c.ProduceSync(ctx, p.record(versionedKey, "other", "{}")).FirstErr()
	}
	return holder{
		advance: func(ctx context.Context, _ string) error {
			if err := write(ctx); err != nil || p != p.events {
				return err
			}
			got, err := p.request(ctx, http.MethodGet, path, "", "")
			tag = got.tag
			return err
		},
		report: func(ctx context.Context) (string, error) {
			text, err := p.contents(p.name)
			for n := strings.Count(text, `"`+versionedKey+`"`); n < 2 && err == nil; n++ {
				err = write(ctx)
			}
			got, failure := p.request(ctx, http.MethodPost, path, tag, fmt.Sprintf(`{"specversion":"1.0","id":%q,"source":"/story","type":"other"}`, rand.Text()))
			names := map[int]string{http.StatusCreated: "appended", http.StatusPreconditionFailed: "conflict", http.StatusConflict: "refused"}
			if names[got.status] == "" {
				return string(got.body), failure
			}
			return names[got.status], err
		},
	}
}
