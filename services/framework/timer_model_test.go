package framework

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/web"
)

// Each stream of this test is a lease with two recurring timers. Inputs, commands and the timer "bill" postpone the
// timer "end". Commands and operators move "bill" in either direction.
//
// A service promises no order among the inputs of different partitions, or between an input and a command. The
// handlers therefore give the same result in each such order, and the test compares what lies between two timers
// as a set.

const (
	endPeriod, billPeriod = 6 * time.Second, 20 * time.Second
	billGrace             = 3 * time.Second
	// The test acts at multiples of leaseTick. The timers are due in between, so that no order depends on a tie.
	leaseTick             = 100 * time.Millisecond
	endOffset, billOffset = 50300 * time.Microsecond, 70600 * time.Microsecond
)

// A leaseStep is an input, a command or an operator's move, and also the event of each decision.
type leaseStep struct {
	Kind, ID string
	At       time.Time     // the InputTime of the handler
	Delay    time.Duration // from At to the time at which the step wants its timer
}

func (s leaseStep) isTimer() bool { return s.Kind == "end" || s.Kind == "bill" }

func (s leaseStep) end() time.Time  { return s.At.Add(s.Delay).Truncate(leaseTick).Add(endOffset) }
func (s leaseStep) bill() time.Time { return s.At.Add(s.Delay).Truncate(leaseTick).Add(billOffset) }

func leases(isDivided bool) auction {
	return auction{arrange: func([]Component) []Component {
		c := NewEntity[int]("gym")
		c.SetTopic("gym", 2)
		if isDivided {
			c.Divide()
		}
		Event(c, "step", func(*int, leaseStep) {})
		var end, bill *Timers[struct{}]
		decide := func(d *Decider, _ int, s leaseStep) error {
			s.At = d.InputTime()
			switch s.Kind {
			case "open":
				end.Start(d, s.end(), struct{}{})
				bill.Start(d, s.bill(), struct{}{})
			case "end":
				end.Move(d, d.InputID(), s.At.Add(endPeriod))
			case "rebill":
				bill.Move(d, bill.Pending(d)[0].Key, s.bill())
			case "bill":
				bill.Start(d, s.At.Add(billPeriod), struct{}{})
				fallthrough
			default:
				if timer := end.Pending(d)[0]; s.end().After(timer.Due) {
					end.Move(d, timer.Key, s.end())
				}
			}
			return d.Append(s)
		}
		end = NewTimer(c, "end", func(d *Decider, _ int, _ struct{}) error {
			return decide(d, 0, leaseStep{Kind: "end"})
		})
		bill = NewTimer(c, "bill", func(d *Decider, _ int, _ struct{}) error {
			return decide(d, 0, leaseStep{Kind: "bill", Delay: billGrace})
		})
		Command(c, "step", decide)
		On(c, "mail", "", nil, decide)
		c.StartAt("mail", "", time.Time{})
		return []Component{c}
	}}
}

// modelOfLease handles the steps of a stream and its timers in the order of time, without delays.
func modelOfLease(steps []leaseStep) (handled []leaseStep) {
	slices.SortStableFunc(steps, func(a, b leaseStep) int { return a.At.Compare(b.At) })
	end, bill := steps[0].end(), steps[0].bill()
	billed := bill // An operator's move leaves this as it is.
	postpone := func(s leaseStep) {
		if s.end().After(end) {
			end = s.end()
		}
	}
	for _, s := range steps {
		for end.Before(s.At) || bill.Before(s.At) {
			if end.Before(bill) {
				handled = append(handled, leaseStep{Kind: "end", At: end})
				end = end.Add(endPeriod)
				continue
			}
			handled = append(handled, leaseStep{Kind: "bill", At: billed})
			postpone(leaseStep{At: billed, Delay: billGrace})
			billed = billed.Add(billPeriod)
			bill = billed
		}
		switch s.Kind {
		case "operator":
			bill = s.bill()
			continue
		case "rebill":
			bill, billed = s.bill(), s.bill()
		case "input", "command":
			postpone(s)
		}
		handled = append(handled, s)
	}
	return handled
}

// A leaseTrial is the run of one seed.
type leaseTrial struct {
	*diary
	random  *rand.Rand
	kafka   *kgo.Client
	streams []string
	began   time.Time
	isUp    [2]bool
	steps   int
	inputs  map[string][]leaseStep

	requests     sync.WaitGroup
	acknowledged sync.Map // has the ids of the commands that got 200
}

func (l *leaseTrial) sleep(d time.Duration) {
	time.Sleep(time.Until(time.Now().Add(d).Truncate(leaseTick).Add(leaseTick)))
}

func (l *leaseTrial) newStep(kind string, least, most time.Duration) leaseStep {
	l.steps++
	delay := least + time.Duration(l.random.Int64N(int64(most-least)))
	return leaseStep{Kind: kind, ID: fmt.Sprint(l.steps), At: time.Now(), Delay: delay}
}

func (l *leaseTrial) writeInput(stream string) {
	s := l.newStep("input", 0, 8*time.Second)
	value, err := json.Marshal(s)
	l.must(err)
	record := &kgo.Record{Topic: "mail", Partition: l.random.Int32N(2), Key: []byte(stream), Value: value}
	l.must(l.kafka.ProduceSync(l.t.Context(), record).FirstErr())
	l.inputs[stream] = append(l.inputs[stream], s)
}

// send does not wait for the response. A command may fail during an outage, and the log then says whether it counts.
func (l *leaseTrial) send(place int, stream string, s leaseStep) {
	ops := l.instances[place].Load().ops
	l.requests.Go(func() {
		_, err := ops.web.Do(l.t.Context(), web.Call{
			Method: http.MethodPost, Path: "/gym/" + stream + "/step",
			Headers: map[string]string{"Idempotency-Key": s.ID}, Body: s,
		})
		if err == nil {
			l.acknowledged.Store(s.ID, stream)
		}
	})
}

// move leaves out an overdue timer, which the model has fired already.
func (l *leaseTrial) move(place int, stream string) {
	ops, to := l.instances[place].Load().ops, l.newStep("operator", 10*time.Second, 30*time.Second).bill()
	request := PendingRequest{Name: "bill", Stream: stream, State: "scheduled", To: to, Reason: "a ticket"}
	l.requests.Go(func() {
		_, _ = ops.ChangePending(l.t.Context(), "move", request, func([]PendingItem) error { return nil })
	})
}

func (l *leaseTrial) startInstance(place int) {
	l.pipes.SetLatency(0)
	l.must(l.deploy(place, leases(l.divided), l.instances[place].Load() != nil && l.random.IntN(3) > 0))
	l.isUp[place] = true
}

func (l *leaseTrial) endInstance(place int) {
	if l.isUp[place] && l.random.IntN(3) == 0 {
		l.instances[place].Load().kill()
	}
	l.stop(place)
	l.isUp[place] = false
}

// work takes some steps, which are often so close that they wait for each other's appends.
func (l *leaseTrial) work(steps int) {
	for range steps {
		l.sleep(time.Duration(l.random.IntN(2)*l.random.IntN(1200)) * time.Millisecond)
		place, stream := l.random.IntN(2), l.streams[l.random.IntN(len(l.streams))]
		if !l.isUp[place] {
			place = 1 - place
		}
		switch n := l.random.IntN(40); {
		case n < 18 || !l.isUp[place]:
			l.writeInput(stream)
		case n < 36:
			l.send(place, stream, l.newStep("command", 0, 2*time.Second))
		case n < 39:
			l.send(place, stream, l.newStep("rebill", leaseTick, 8*time.Second))
		default:
			l.move(place, stream)
		}
	}
}

func (l *leaseTrial) sendToAll(kind string) {
	l.sleep(0)
	for _, stream := range l.streams {
		s := l.newStep(kind, time.Second, endPeriod)
		l.send(0, stream, s)
		l.requests.Wait()
		if _, found := l.acknowledged.Load(s.ID); !found {
			l.t.Fatalf("a healthy service has not taken the command %q for %s", kind, stream)
		}
	}
}

func (l *leaseTrial) run() {
	l.startInstance(0)
	l.sendToAll("open")
	for _, trouble := range l.random.Perm(4) {
		switch trouble {
		case 0: // The inputs pile up during an outage.
			l.endInstance(0)
			l.endInstance(1)
			l.work(60)
			l.startInstance(l.random.IntN(2))
		case 1: // The partitions change their owner.
			l.startInstance(1)
			l.startInstance(0)
			l.work(10)
			l.endInstance(l.random.IntN(2))
		default: // The appends are slow.
			if place := l.random.IntN(2); !l.isUp[place] {
				l.startInstance(place)
			}
			l.pipes.SetLatency(time.Duration(1+l.random.IntN(3)) * leaseTick)
		}
		l.work(30)
	}
	l.pipes.SetLatency(0)
	l.requests.Wait()
	if !l.isUp[0] {
		l.startInstance(0)
	}
	l.sleep(billPeriod)
	l.sendToAll("last")
}

// stored returns each stream's events up to its last command, and the operators' moves.
func (l *leaseTrial) stored() (events, moves map[string][]leaseStep) {
	events, moves = map[string][]leaseStep{}, map[string][]leaseStep{}
	end, err := l.log.EndOffsets(l.t.Context(), "gym")
	l.must(err)
	l.must(l.log.Replay(l.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		stream := string(r.Key)
		if outbox.ActionOf(&r) != nil {
			decided, _ := r.Header(event.HeaderTime)
			at, err := time.Parse(time.RFC3339Nano, string(decided))
			l.must(err)
			changes, err := outbox.Decode(r.Value)
			l.must(err)
			moves[stream] = append(moves[stream], leaseStep{Kind: "operator", At: at, Delay: changes[0].Due.Sub(at)})
		}
		if n := len(events[stream]); outbox.IsRecord(&r) || n > 0 && events[stream][n-1].Kind == "last" {
			return nil
		}
		var s leaseStep
		l.must(json.Unmarshal(r.Value, &s))
		events[stream] = append(events[stream], s)
		return nil
	}}))
	return events, moves
}

// lines describes some steps. It sorts those between two timers by their times.
func (l *leaseTrial) lines(steps []leaseStep) (lines []string) {
	for len(steps) > 0 {
		n := slices.IndexFunc(steps, leaseStep.isTimer)
		if n < 0 {
			n = len(steps)
		}
		n = max(n, 1)
		byTime := func(a, b leaseStep) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.ID, b.ID)) }
		for _, s := range slices.SortedFunc(slices.Values(steps[:n]), byTime) {
			lines = append(lines, fmt.Sprintf("%s at %v", strings.TrimSpace(s.Kind+" "+s.ID), s.At.Sub(l.began)))
		}
		steps = steps[n:]
	}
	return lines
}

// compare gives the model the inputs as they were written. A command or a move counts at the time of its decision.
func (l *leaseTrial) compare() {
	events, moves := l.stored()
	for _, stream := range l.streams {
		steps := slices.Concat(l.inputs[stream], moves[stream])
		for _, s := range events[stream] {
			if !s.isTimer() && s.Kind != "input" {
				steps = append(steps, s)
				l.acknowledged.Delete(s.ID)
			}
		}
		got, want := l.lines(events[stream]), l.lines(modelOfLease(steps))
		same := 0
		for same < min(len(got), len(want)) && got[same] == want[same] {
			same++
		}
		if !slices.Equal(got, want) {
			l.t.Errorf("after %q, stream %s has\n\t%q, but the model has\n\t%q",
				got[max(0, same-1):same], stream, got[same:min(same+4, len(got))], want[same:min(same+4, len(want))])
		}
	}
	for id, stream := range l.acknowledged.Range {
		l.t.Errorf("stream %s lacks the acknowledged command %s", stream, id)
	}
}

func TestTimersFollowTheModel(t *testing.T) {
	// Both have found a moved timer that overtakes inputs, and a command that overtakes a timer while it is queued.
	seeds := []uint64{1, 2}
	for seed := uint64(100); seed < 140 && !testing.Short(); seed++ {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withDiary(t, nil, func(d *diary) {
				// An input is in the log at the time that it names, however slow the service's network is.
				d.pipes.SetLink("test", "n", network.Link{BytesPerSecond: 1 << 40, BufferBytes: 1 << 20})
				d.divided = seed%3 == 0
				l := &leaseTrial{
					diary: d, random: rand.New(rand.NewPCG(seed, 0)), kafka: d.writer(kgo.ProducerLinger(0)),
					streams: append(diaryStreams(), "a"), began: time.Now(), inputs: map[string][]leaseStep{},
				}
				defer l.kafka.Close()
				l.run()
				l.compare()
			})
		})
	}
}
