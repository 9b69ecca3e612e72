package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// maxMessages bounds the messages of a receive, and the receipts of an acknowledgement.
const maxMessages = 1000

// queueTopic returns the topic of a worker's request. The route's guard has checked the topic's permission.
func (s *Server) queueTopic(r *httpserver.Request) (*meta.Topic, error) {
	if err := s.checkClient(r, access.Read, groupOf(r)); err != nil {
		return nil, err
	}
	topic, err := s.findTopic(r.Variable("topic"), true)
	if err != nil {
		return nil, err
	}
	return topic, s.config.Broker.CheckQuorum()
}

func (s *Server) lockMillis(r *httpserver.Request) int64 {
	return s.config.Broker.View().Group(r.Variable("group")).Options.LockDuration.Milliseconds()
}

// receive locks messages of a queue, and waits for the first one if the client asks for that.
func (s *Server) receive(r *httpserver.Request) error {
	limit, wait, err := s.parseReceive(r)
	if err != nil {
		return err
	}
	// It is a header because nodes of earlier releases reject an unknown parameter.
	busy, err := strconv.ParseBool(cmp.Or(r.Header("Worker-Busy"), "false"))
	if err != nil {
		return badRequest("the header Worker-Busy must be true or false")
	}
	topic, err := s.queueTopic(r)
	if err != nil {
		return err
	}
	use, name := quotaOf(r), r.Variable("group")
	resume, hasLeft := use.pause(), r.WatchClient()
	messages, err := s.config.Queues.Receive(r.Context, &queue.Receive{
		Group: name, Topic: topic, Limit: limit, Bytes: use.readable(s.config.MaxResponseBytes / 2), Wait: wait, Busy: busy,
	})
	if hasLeft() {
		s.config.Queues.Return(context.WithoutCancel(r.Context), name, messages)
		messages = nil
	}
	if resume(); err != nil {
		return definite(err)
	}
	body := appendMessages(nil, messages, s.lockMillis(r))
	held := int64(min(len(body), s.config.MaxBytesInFlight))
	// The login or the permissions may have been revoked during the waits.
	if !s.responseMemory.TryAcquire(held) && s.responseMemory.Acquire(r.Context, held, s.config.RequestTimeout) != nil {
		err = outOfMemory("no memory for a response")
	} else if err = cmp.Or(s.reauthorize(r, queueWorker), s.checkClient(r, access.Read, groupOf(r))); err != nil {
		s.responseMemory.Release(held)
	}
	if err != nil {
		s.config.Queues.Return(context.WithoutCancel(r.Context), name, messages)
		return err
	}
	use.add(len(body))
	r.HTTP.Response.Header.SetContentType(contentJSON)
	httpserver.SetBody(&r.HTTP.Response, body, func() { s.responseMemory.Release(held) })
	return nil
}

func (s *Server) parseReceive(r *httpserver.Request) (limit int, wait time.Duration, err error) {
	body, err := bodyOf(r)
	if err != nil {
		return 0, 0, err
	}
	if text := bytes.TrimSpace(body); len(text) > 0 && string(text) != "{}" {
		return 0, 0, badRequest("a receive has no body; use the query, as in ?limit=10&wait=5")
	}
	query, err := parseQuery(r.HTTP.URI().QueryString(), "limit", "wait")
	most, badLimit := parseNumber(query, "limit", 1, 1, maxMessages)
	wait, badWait := parseWait(query)
	if err = cmp.Or(err, badLimit, badWait); err != nil {
		return 0, 0, badRequest("%v", err)
	}
	return int(most), wait, nil
}

// appendMessages appends the schema Messages of openapi.yaml.
func appendMessages(b []byte, messages []queue.Message, lockMillis int64) []byte {
	b = append(b, `{"messages":[`...)
	for i := range messages {
		m := &messages[i]
		if i > 0 {
			b = append(b, ',')
		}
		b = appendRecord(b, &browse.Record{Event: m.Event, Outcome: browse.Outcome(m.Transaction)})
		b = appendMember(b[:len(b)-1], "receipt", m.Receipt.String())
		if m.Alone {
			b = append(b, `,"alone":true`...)
		}
		if m.Spare {
			b = append(b, `,"spare":true`...)
		}
		b = append(strconv.AppendInt(append(b, `,"deliveries":`...), int64(m.Deliveries), 10), '}')
	}
	return append(strconv.AppendInt(append(b, `],"lockMs":`...), lockMillis, 10), '}')
}

// acknowledge applies outcomes to messages. Each receipt succeeds or fails on its own.
func (s *Server) acknowledge(r *httpserver.Request) error {
	acks, err := s.parseAcknowledgements(r)
	if err != nil {
		return err
	}
	topic, err := s.queueTopic(r)
	if err != nil {
		return err
	}
	defer quotaOf(r).pause()()
	if err := s.config.Queues.Acknowledge(r.Context, r.Variable("group"), topic, acks); err != nil {
		return err
	}
	stale, unconfirmed := []string{}, []string{}
	for i := range acks {
		switch a := &acks[i]; {
		case errors.Is(a.Err, apierr.ErrTimedOut):
			unconfirmed, err = append(unconfirmed, a.Receipt.String()), a.Err
		case a.Err != nil:
			stale = append(stale, a.Receipt.String())
		}
	}
	var p *problem
	switch {
	case len(unconfirmed) > 0:
		p = newProblem(fasthttp.StatusGatewayTimeout, "outcome-unknown", "some outcomes are not confirmed; send those in unconfirmed again", "%v", err)
		p.RetryAfter, p.Members = 1, []httpserver.Member{receiptsMember("unconfirmed", unconfirmed)}
	case len(stale) > 0:
		p = newProblem(fasthttp.StatusConflict, "stale-receipt", "some receipts are no longer valid", "%d of %d: %v; the others are confirmed", len(stale), len(acks), delivery.ErrNotHeld)
	default:
		return respondValue(r, map[string]int64{"lockMs": s.lockMillis(r)})
	}
	p.Members = append(p.Members, receiptsMember("stale", stale), httpserver.Member{Name: "lockMs", Value: strconv.AppendInt(nil, s.lockMillis(r), 10)})
	return p
}

func receiptsMember(name string, receipts []string) httpserver.Member {
	value, _ := json.Marshal(receipts) // Strings always marshal.
	return httpserver.Member{Name: name, Value: value}
}

func (s *Server) parseAcknowledgements(r *httpserver.Request) (acks []queue.Acknowledgement, err error) {
	var body struct {
		Accept, Release, Reject, Renew, Return []string
		Errors                                 map[string]string
		RetryAfter                             map[string]json.RawMessage
	}
	const example = `{"accept":["RECEIPT"],"release":[],"reject":[],"renew":[],"return":[]}`
	if err := s.decodeBody(r, &body, example); err != nil {
		return nil, err
	}
	seen := map[queue.Receipt]bool{}
	for outcome, receipts := range [][]string{
		delivery.Accept: body.Accept, delivery.Release: body.Release, delivery.Reject: body.Reject, delivery.Renew: body.Renew, delivery.Unsent: body.Return,
	} {
		for _, text := range receipts {
			receipt, err := queue.ParseReceipt(text)
			if err != nil {
				return nil, err
			}
			if seen[receipt] || len(acks) == maxMessages {
				return nil, badRequest("send at most %d receipts, and each only once", maxMessages)
			}
			seen[receipt], acks = true, append(acks, queue.Acknowledgement{Receipt: receipt, Outcome: delivery.Outcome(outcome)})
		}
	}
	switch {
	case len(acks) == 0:
		return nil, badRequest("there is no receipt; send JSON such as %s", example)
	case len(body.Renew) > 0 && !s.config.Broker.View().Group(r.Variable("group")).Options.Renew:
		return nil, fmt.Errorf("%w: %w", delivery.ErrNoRenewal, apierr.ErrPolicyViolation)
	}
	return acks, addNotes(acks, body.Errors, body.RetryAfter, s.config.Broker.Now().UTC())
}

// addNotes gives acknowledgements their errors and retry times, which are listed by receipt.
func addNotes(acks []queue.Acknowledgement, reasons map[string]string, retries map[string]json.RawMessage, now time.Time) (err error) {
	unused := len(reasons) + len(retries)
	for i := 0; i < len(acks) && unused > 0; i++ {
		a, receipt := &acks[i], acks[i].Receipt.String()
		if reason, found := reasons[receipt]; found && a.Outcome != delivery.Accept && a.Outcome != delivery.Renew {
			a.Note.Reason = reason
			unused--
		}
		if when, found := retries[receipt]; found && (a.Outcome == delivery.Release || a.Outcome == delivery.Unsent) {
			if a.Note.Delay, err = parseRetry(when, now); err != nil {
				return err
			}
			unused--
		}
	}
	if unused > 0 {
		return badRequest("errors may name only receipts in release, reject or return, and retryAfter only those in release or return")
	}
	return nil
}

// parseRetry reads seconds, a duration or a time. The delay is positive, since 0 stands for the back-off.
func parseRetry(value json.RawMessage, now time.Time) (time.Duration, error) {
	var text string
	if json.Unmarshal(value, &text) != nil {
		text = string(value)
	}
	delay, err := parse.Seconds(text)
	if _, isTime := parse.UnixTime(text); isTime || err != nil {
		var at time.Time
		at, err = parse.Time(text, now)
		delay = max(at.Sub(now), 0)
	}
	if err != nil || delay < 0 {
		return 0, badRequest("retryAfter has %.40q; give a duration such as 30s, or a time such as 2030-01-02T15:04:05Z", text)
	}
	return max(delay, time.Nanosecond), nil
}
