package framework

import (
	"cmp"
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/servicecmd"
	"github.com/stela-db/stela/services/internal/jsonbody"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// MaxParkedShown bounds the parked records in one response.
const MaxParkedShown = servicecmd.MaxParkedShown

// behindReason is shown for a record that is parked only because an earlier one is.
const behindReason = "waits behind another of its key"

// replayTimeout bounds how long a request waits for parked inputs.
const replayTimeout = 10 * time.Second

// A ParkedRecord is a parked record in the operations API.
type ParkedRecord struct {
	state.RecordPosition
	Key    string    `json:"key"`
	Type   string    `json:"type"`
	Reason string    `json:"reason"`
	Time   time.Time `json:"time"`
}

// A ParkedReport lists the parked records.
type ParkedReport struct {
	Count   int64                  `json:"count"` // of all parked records, listed or not
	Records []ParkedRecord         `json:"records"`
	Dropped []state.RecordPosition `json:"dropped"` // skipped permanently
	// Held lists the partitions that the report covers, if the instance of a divided entity has not loaded all.
	Held string `json:"held,omitempty"`
}

// A ParkedChoice selects parked records by all fields that are set. Records that are only queued behind another one are
// selected by their offset alone.
type ParkedChoice struct {
	Key       string `json:"key,omitempty"`
	Topic     string `json:"topic,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	Offset    *int64 `json:"offset,omitempty"`
	All       bool   `json:"all,omitempty"` // required if no field selects
}

// Matches reports whether a parked record is selected.
func (c ParkedChoice) Matches(p *state.Parked) bool {
	return (p.Reason != "" || c.Offset != nil) && (c.Key == "" || c.Key == p.Key) && (c.Topic == "" || c.Topic == p.Topic) &&
		(c.Partition == nil || *c.Partition == p.Partition) && (c.Offset == nil || *c.Offset == p.Offset)
}

func (c ParkedChoice) isEmpty() bool { return c.Key == "" && c.Topic == "" && c.Offset == nil }

// A ParkedChange is the result of replaying or dropping parked records.
type ParkedChange struct {
	Changed int64 `json:"changed"` // replayed or dropped
	Left    int64 `json:"left"`    // still parked
}

func (s *Service) parked() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.session == nil {
		return 0
	}
	return s.session.core.lot.Count()
}

// ParkedOf returns the parked records of a state.
func ParkedOf(tx *state.Tx, limit int) (ParkedReport, error) {
	report := ParkedReport{Records: []ParkedRecord{}, Dropped: tx.Dropped()}
	seen := map[state.RecordPosition]bool{}
	for _, queue := range []state.Queue{state.ParkedEvents, state.ParkedInputs} {
		report.Count += tx.CountParked(queue)
		for stream := range tx.ParkedStreams(queue) {
			if len(report.Records) >= limit {
				break
			}
			for p := range tx.Parked(queue, stream) {
				if len(report.Records) >= limit {
					break
				}
				if !seen[p.RecordPosition] {
					seen[p.RecordPosition] = true
					report.Records = append(report.Records, recordOf(&p))
				}
			}
		}
	}
	report.Count -= parking.CountTwice(tx)
	return report, tx.Err()
}

func recordOf(p *state.Parked) ParkedRecord {
	r := p.Record()
	kind, _ := r.LastHeader(event.HeaderType)
	reason := p.Reason
	if reason == "" {
		reason = behindReason
	}
	return ParkedRecord{RecordPosition: p.RecordPosition, Key: p.Key, Type: string(kind), Reason: reason, Time: p.Time}
}

func (s *Service) serveParked(r *web.Request) error {
	limit, err := r.QueryInt("limit", maxShownRejected, 0, MaxParkedShown)
	if err != nil {
		return err
	}
	var report ParkedReport
	err = s.withStore(func(rows store) error { report, err = rows.parked(r.Context(), limit); return err })
	if err != nil {
		return unavailableProblem(err)
	}
	for i := range report.Records {
		if p := &report.Records[i]; !r.MayRead(p.Topic) {
			p.Key, p.Type, p.Reason = "", "", hiddenReason(p.Topic)
		}
	}
	return r.JSON(http.StatusOK, report)
}

func (s *Service) replayParked(r *web.Request) error {
	if err := r.CheckTopic(s.definition.Topic); err != nil {
		return err
	}
	return s.changeParked(r, func(current *session) (int, error) { return 0, current.store.replay(current.ctx) })
}

func (s *Service) dropParked(r *web.Request) error {
	if err := r.CheckTopic(s.definition.Topic); err != nil {
		return err
	}
	var choice ParkedChoice
	if err := jsonbody.Decode(r, &choice); err != nil {
		return err
	}
	if choice.isEmpty() != choice.All {
		return web.NewProblem(http.StatusBadRequest, "name a key, a topic or an offset, or set all")
	}
	return s.changeParked(r, func(current *session) (int, error) { return current.store.drop(current.ctx, choice.Matches) })
}

// changeParked changes the parked records and then decides on released inputs. It repeats this while change reports
// progress, since that may release more.
func (s *Service) changeParked(r *web.Request, change func(*session) (int, error)) error {
	current, err := s.awaitSession(r.Context())
	if err != nil {
		return unavailableProblem(err)
	}
	before := current.core.lot.Count()
	var dropped atomic.Int64
	finished := make(chan error, 1)
	if !current.background.start(func() {
		for {
			changed, err := change(current)
			dropped.Add(int64(changed))
			if err == nil {
				current.member.touchReleased()
				current.inputs.releaseParked(current.ctx)
			}
			if err != nil || changed == 0 || current.ctx.Err() != nil {
				finished <- err
				return
			}
		}
	}) {
		return web.NewProblem(http.StatusServiceUnavailable, "%v", ErrNotReady).WithRetryAfter(1)
	}
	ctx, cancel := context.WithTimeout(r.Context(), replayTimeout)
	defer cancel()
	select {
	case err := <-finished:
		if err != nil {
			return err
		}
	case <-ctx.Done(): // it continues in the background
	}
	left := current.core.lot.Count()
	// The records that a drop releases are applied, so they do not count as dropped.
	return r.JSON(http.StatusOK, ParkedChange{Changed: cmp.Or(dropped.Load(), max(0, before-left)), Left: left})
}
