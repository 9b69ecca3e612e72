package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// acknowledge applies outcomes to messages. Each receipt succeeds or fails on its own.
func (h *messageHandler) acknowledge(r *httpserver.Request) error {
	acks, err := h.parseAcknowledgements(r)
	if err != nil {
		return err
	}
	topic, err := h.queueTopic(r)
	if err != nil {
		return err
	}
	defer quotaOf(r).pause()()
	if err := h.queues.Acknowledge(r.Context, r.Variable("group"), topic, acks); err != nil {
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
		return respondValue(r, map[string]int64{"lockMs": h.lockMillis(r)})
	}
	p.Members = append(p.Members, receiptsMember("stale", stale), httpserver.Member{Name: "lockMs", Value: strconv.AppendInt(nil, h.lockMillis(r), 10)})
	return p
}

func receiptsMember(name string, receipts []string) httpserver.Member {
	value, _ := json.Marshal(receipts) // Strings always marshal.
	return httpserver.Member{Name: name, Value: value}
}

func (h *messageHandler) parseAcknowledgements(r *httpserver.Request) (acks []queue.Acknowledgement, err error) {
	var body struct {
		Accept, Release, Reject, Renew, Return []string
		Errors                                 map[string]string
		RetryAfter                             map[string]json.RawMessage
	}
	const example = `{"accept":["RECEIPT"],"release":[],"reject":[],"renew":[],"return":[]}`
	if err := decodeBody(r, &body, example); err != nil {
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
	case len(body.Renew) > 0 && !h.broker.View().Group(r.Variable("group")).Options.Renew:
		return nil, fmt.Errorf("%w: %w", delivery.ErrNoRenewal, apierr.ErrPolicyViolation)
	}
	return acks, addNotes(acks, body.Errors, body.RetryAfter, h.broker.Now().UTC())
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
