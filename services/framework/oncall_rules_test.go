package framework

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/services/web"
)

// A payroll is a desk with a daily timer, which notes the day that it pays. Its provider is down.
type payroll struct {
	*desk
	isBroken atomic.Bool // The handler of the timer fails.
	began    time.Time
}

// payday is short because the node works through all of the virtual time.
const payday = 20 * time.Second

func withPayroll(t *testing.T, tune func(*Effect), test func(*payroll)) {
	withDesk(t, func(g *desk) {
		p := &payroll{desk: g}
		down := func(context.Context, string) (string, error) { return "", errors.New("reset") }
		g.must(g.deploy(0, deskRelease[string]{send: down, tune: tune, declare: p.declare}.in(g), false))
		g.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 2 })
		p.began = time.Now()
		test(p)
	})
}

func (p *payroll) declare(c *Entity[int], charge *Calls[string]) {
	var daily *Timers[bool]
	daily = NewTimer(c, "daily", func(d *Decider, _ int, movesItself bool) error {
		if p.isBroken.Load() {
			return errors.New("a bug")
		}
		if next := d.InputTime().Add(payday); movesItself {
			daily.Move(d, d.InputID(), next)
		} else {
			daily.Start(d, next, false)
		}
		return d.Append(deskOutcome{fmt.Sprint(d.Stream(), " ", d.InputTime().Sub(p.began))})
	})
	Command(c, "hire", func(d *Decider, _ int, movesItself bool) error {
		daily.Start(d, p.began.Add(payday), movesItself)
		return nil
	})
	Command(c, "defer", func(d *Decider, _ int, due time.Duration) error {
		daily.Move(d, daily.Pending(d)[0].Key, p.began.Add(due))
		return nil
	})
	OnFailure(c, charge, func(d *Decider, _ int, request string, f Failure) error {
		if request == "again" {
			charge.Start(d, request)
		}
		return d.Append(deskOutcome{fmt.Sprint(d.Stream(), " ", request, " acted=", f.MayHaveActed)})
	})
}

type members = map[string]any

func (p *payroll) try(action string, body members) (result PendingResult, err error) {
	body = maps.Clone(body)
	body["reason"] = "a ticket"
	call := web.Call{Method: http.MethodPost, Path: "/ops/" + action, Body: body, Into: &result}
	_, err = p.instances[0].Load().ops.web.Do(p.t.Context(), call)
	return result, err
}

func (p *payroll) act(action string, body members) PendingResult {
	p.t.Helper()
	result, err := p.try(action, body)
	p.must(err)
	return result
}

func TestActionTouchesOnlyWhatExistedWhenItBegan(t *testing.T) {
	streams := strings.Fields("a b c d e")
	for name, test := range map[string]struct {
		command, action string
		body, request   any
	}{
		"successors of timers":       {"hire", "timers/move", false, "now"},
		"timers that move on":        {"hire", "timers/move", true, "now"},
		"timers that it postponed":   {"hire", "timers/move", false, "48h"},
		"timers that commands start": {"hire", "timers/cancel", false, nil},
		"successors of calls":        {"bill", "calls/give-up", "again", nil},
	} {
		t.Run(name, func(t *testing.T) {
			withPayroll(t, nil, func(p *payroll) {
				for _, stream := range streams {
					p.command(0, stream, test.command, test.body)
				}
				request := members{"all": true, "limit": 2}
				if test.request == "now" {
					request["to"] = time.Now()
				} else if test.request != nil {
					request["by"] = test.request
				}
				var touched []string
				for page := 0; page < 6 && request["after"] != ""; page++ {
					result := p.act(test.action, request)
					for _, it := range result.Items {
						touched = append(touched, it.Stream)
					}
					p.command(0, fmt.Sprint("new", page), test.command, test.body)
					time.Sleep(time.Second)
					request["after"] = result.Next
				}
				if slices.Sort(touched); !slices.Equal(touched, streams) {
					p.t.Errorf("the action has touched %q", touched)
				}
			})
		})
	}
}

func TestOperatorsMoveKeepsTheInputTime(t *testing.T) {
	moveTo := func(p *payroll, due time.Duration) {
		p.act("timers/move", members{"stream": "a", "to": p.began.Add(due)})
	}
	for name, test := range map[string]struct {
		steps func(p *payroll)
		until time.Duration
		want  []string
	}{
		"an overdue timer catches up": {func(p *payroll) {
			p.isBroken.Store(true)
			time.Sleep(45 * time.Second)
			moveTo(p, 50*time.Second)
			p.isBroken.Store(false)
		}, 51 * time.Second, []string{"a 20s", "a 40s"}},
		"an early timer pays its day once": {func(p *payroll) {
			moveTo(p, 0)
		}, 39 * time.Second, []string{"a 20s"}},
		"a second move keeps the first time": {func(p *payroll) {
			moveTo(p, 30*time.Second)
			moveTo(p, 5*time.Second)
		}, 6 * time.Second, []string{"a 20s"}},
		"a failure and a new state keep it": {func(p *payroll) {
			p.isBroken.Store(true)
			moveTo(p, 0)
			time.Sleep(time.Second)
			p.isBroken.Store(false)
			p.must(p.deploy(0, deskRelease[string]{send: respondsWith(""), declare: p.declare}.in(p.desk), false))
		}, 15 * time.Second, []string{"a 20s"}},
		"a handler's move replaces it": {func(p *payroll) {
			moveTo(p, 30*time.Second)
			p.command(0, "a", "defer", 5*time.Second)
		}, 6 * time.Second, []string{"a 5s"}},
	} {
		t.Run(name, func(t *testing.T) {
			withPayroll(t, nil, func(p *payroll) {
				p.command(0, "a", "hire", false)
				test.steps(p)
				time.Sleep(time.Until(p.began.Add(test.until)))
				got := strings.Join(p.stored("outcome", ""), ", ")
				got = strings.NewReplacer(`{"Text":"`, "", `"}`, "").Replace(got)
				if got != strings.Join(test.want, ", ") {
					p.t.Errorf("the timer has paid %q, want %q", got, test.want)
				}
			})
		})
	}
}

func TestMoveWaitsForTheEndOfOlderInstances(t *testing.T) {
	withPayroll(t, nil, func(p *payroll) {
		p.command(0, "a", "hire", false)
		announce := func(state string) {
			value := `{"instance":{"id":"old","service":"gym","host":"pod-7","topic":"gym","state":"` + state + `"}}`
			record := &kgo.Record{Topic: "gym-checkpoints", Key: []byte("instance/old"), Value: []byte(value)}
			(&diary{gym: p.gym}).write(record)
		}
		move := members{"stream": "a", "to": p.began.Add(time.Hour)}
		announce("ready")
		if _, err := p.try("timers/move", move); err == nil || !strings.Contains(err.Error(), "pod-7") {
			p.t.Errorf("a move beside an instance that would change the InputTime: %v", err)
		}
		announce("stopped")
		if result := p.act("timers/move", move); result.Changed != 1 {
			p.t.Errorf("a move after the instance has stopped: %+v", result)
		}
		announce("ready")
		time.Sleep(time.Minute) // The instance was killed.
		p.act("timers/move", move)
	})
}

func TestActionNamesTheNewKeyOfATimer(t *testing.T) {
	withPayroll(t, nil, func(p *payroll) {
		p.command(0, "a", "hire", true)
		p.command(0, "b", "hire", true)
		var keys []string
		for range 3 {
			time.Sleep(payday + time.Second)
			keys = append(keys, p.act("timers/cancel", members{"stream": "a", "preview": true}).Items[0].Key)
		}
		for _, filter := range []members{{"key": keys[0]}, {"key": keys[1], "stream": "a"}} {
			result := p.act("timers/cancel", filter)
			if result.Changed != 0 || len(result.Items) != 1 || !strings.Contains(result.Items[0].Skipped, keys[2]) {
				p.t.Errorf("%v has the result %+v, which does not name %s", filter, result, keys[2])
			}
		}
	})
}

func TestCallThatWasNeverSentHasNotActed(t *testing.T) {
	withPayroll(t, nil, func(p *payroll) {
		p.command(0, "a", "bill", "sent")
		p.command(0, "a", "bill", "queued")
		p.command(0, "a", "bill", "last")
		time.Sleep(time.Second)
		p.act("calls/give-up", members{"stream": "a"})
		p.expect(-1, "a sent acted=true", "a queued acted=false", "a last acted=false")
	})
	withPayroll(t, func(e *Effect) { e.Rate, e.Concurrency = 1, 1 }, func(p *payroll) {
		var want []string
		for stream := range strings.FieldsSeq("a b c d e f") {
			p.command(0, stream, "bill", stream)
		}
		p.act("calls/give-up", members{"all": true})
		time.Sleep(10 * time.Second)
		for stream := range strings.FieldsSeq("a b c d e f") {
			want = append(want, fmt.Sprint(stream, " ", stream, " acted=", slices.Contains(p.attempts(), stream)))
		}
		if p.expect(-1, want...); len(p.attempts()) > 4 {
			p.t.Errorf("the rate has not held back any call: %q", p.attempts())
		}
	})
}

func TestResponseIsStoredWhileABackfillFails(t *testing.T) {
	withDesk(t, func(g *desk) {
		down := func(context.Context, string) (string, error) { return "", errors.New("reset") }
		g.must(g.deploy(0, deskRelease[string]{send: down}.in(g), false))
		g.command(0, "a", "bill", "march")
		time.Sleep(time.Second)
		g.stop(0)
		before := len(g.attempts())
		release := func(failure error) auction {
			return deskRelease[string]{send: respondsWith("ok"), declare: func(c *Entity[int], _ *Calls[string]) {
				Backfill(c, "welcome", func(*Decider, int) error { return failure })
			}}.in(g)
		}
		g.must(g.deploy(0, release(errors.New("a bug")), true))
		time.Sleep(10 * time.Second)
		g.must(g.deploy(0, release(nil), true))
		g.expect(before+1, "march ok cancelled=false")
	})
}
