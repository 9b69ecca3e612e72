package framework

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// A diary notes the order of the decisions of each stream. It runs in the house of a gym.
type diary struct {
	*gym
	topics   []string // that it reacts to
	divided  bool
	isBroken atomic.Bool // The handlers fail on the text "broken".
}

type (
	diaryEntry struct{ Text string }
	diaryAlarm struct {
		Text string
		Due  time.Time
	}
)

func withDiary(t *testing.T, topics []string, test func(*diary)) {
	withGym(t, func(g *gym) {
		d := &diary{gym: g, topics: topics}
		d.isBroken.Store(true)
		g.must(g.log.CreateTopics(g.t.Context(), client.Topic{Name: "mail", Partitions: 2}))
		test(d)
	})
}

func (d *diary) start(place int) {
	d.t.Helper()
	d.must(d.deploy(place, auction{arrange: func([]Component) []Component {
		c := NewEntity[[]string]("gym")
		if c.SetTopic("gym", 2); d.divided {
			c.Divide()
		}
		Event(c, "noted", func(s *[]string, e diaryEntry) { *s = append(*s, e.Text) })
		note := func(decider *Decider, _ []string, e diaryEntry) error {
			switch {
			case e.Text == "broken" && d.isBroken.Load():
				return errors.New("a bug")
			case e.Text == "refused":
				return Refuse("no")
			case e.Text == "":
				return nil
			}
			return decider.Append(e)
		}
		alarm := NewTimer(c, "alarm", note)
		Command(c, "note", note)
		Command(c, "set", func(decider *Decider, _ []string, alarms []diaryAlarm) error {
			for _, a := range alarms {
				alarm.Start(decider, a.Due, diaryEntry{a.Text})
			}
			return nil
		})
		for _, topic := range d.topics {
			On(c, topic, "", nil, note)
			On(c, topic, "sent", nil, note)
		}
		return []Component{c}
	}}, d.instances[place].Load() != nil))
}

func (d *diary) set(stream, text string, after time.Duration) {
	d.t.Helper()
	d.command(0, stream, "set", []diaryAlarm{{text, time.Now().Add(after)}})
}

func (d *diary) writer(options ...kgo.Opt) *kgo.Client {
	kafka, err := kgo.NewClient(append(options, kgo.SeedBrokers("n:9092"), kgo.Dialer(d.dial), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	d.must(err)
	return kafka
}

func letter(topic string, partition int32, stream, text string) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: partition, Key: []byte(stream), Value: fmt.Appendf(nil, `{"Text":%q}`, text)}
}

func (d *diary) write(records ...*kgo.Record) {
	d.t.Helper()
	kafka := d.writer()
	defer kafka.Close()
	d.must(kafka.ProduceSync(d.t.Context(), records...).FirstErr())
}

func (d *diary) expect(stream, want string) {
	d.t.Helper()
	d.eventually(func() error {
		var texts []string
		_, err := d.instances[0].Load().ops.web.Do(d.t.Context(), web.Call{Path: "/gym/" + stream, Into: &texts})
		if got := strings.Join(texts, " "); got != want {
			return errors.Join(fmt.Errorf("%s has %q, want %q", stream, got, want), err)
		}
		return nil
	})
}

// diaryStreams has one stream of each partition.
func diaryStreams() []string {
	streams := make([]string, 2)
	for i := 0; slices.Contains(streams, ""); i++ {
		streams[client.PartitionOf(fmt.Sprint("s", i), 2)] = fmt.Sprint("s", i)
	}
	return streams
}

func TestLateTimersKeepTheirPlaceAmongInputs(t *testing.T) {
	// With the fillers, so many inputs wait that the service has to read single partitions.
	for _, fillers := range []int{0, maxHeldInputs + 3*paceRecords} {
		withDiary(t, []string{"mail"}, func(d *diary) {
			d.start(0)
			for _, stream := range []string{"a", "b"} {
				d.set(stream, "second", 20*time.Second)
				d.set(stream, "first", 10*time.Second)
			}
			d.stop(0)
			d.write(letter("mail", 0, "a", "early"), letter("mail", 1, "b", "early"))
			time.Sleep(15 * time.Second)
			for partition, stream := range []string{"b", "a"} {
				var records []*kgo.Record
				for range fillers * (1 - partition) {
					records = append(records, letter("mail", 0, stream, ""))
				}
				d.write(append(records, letter("mail", int32(partition), stream, "between"))...)
			}
			time.Sleep(10 * time.Second)
			d.write(letter("mail", 0, "a", "late"), letter("mail", 1, "b", "late"))
			d.start(0)
			d.expect("a", "early first between second late")
			d.expect("b", "early first between second late")
		})
	}
}

func TestCommandsFollowDueTimers(t *testing.T) {
	for _, topics := range [][]string{nil, {"mail"}} {
		withDiary(t, topics, func(d *diary) {
			d.divided = topics != nil
			d.start(0)
			d.start(1)
			for place, stream := range slices.Concat(diaryStreams(), diaryStreams()) {
				// The due timer is the last of a long queue.
				alarms := slices.Repeat([]diaryAlarm{{"never", time.Now().Add(time.Hour)}}, 20)
				d.command(place/2, stream, "set", append(alarms, diaryAlarm{"timer", time.Now().Add(time.Second)}))
				time.Sleep(time.Second)
				d.command(place/2, stream, "note", diaryEntry{"command"})
			}
			for _, stream := range diaryStreams() {
				d.expect(stream, "timer command timer command")
			}
		})
	}
}

func TestOnlyStreamsWithDueTimersWait(t *testing.T) {
	withDiary(t, []string{"mail"}, func(d *diary) {
		d.start(0)
		kafka := d.writer(kgo.TransactionalID("slow"), kgo.TransactionTimeout(5*time.Minute))
		defer kafka.Close()
		d.must(kafka.BeginTransaction())
		d.must(kafka.ProduceSync(d.t.Context(), letter("mail", 0, "a", "early")).FirstErr())
		d.set("a", "timer", time.Second)
		d.set("b", "timer", time.Hour)
		time.Sleep(2 * time.Second)
		d.write(letter("mail", 1, "a", "late"), letter("mail", 1, "b", "input"))
		d.expect("b", "input")
		d.command(0, "b", "note", diaryEntry{"command"})

		_, err := d.instances[0].Load().ops.web.Do(d.t.Context(), web.Call{
			Method: http.MethodPost, Path: "/gym/a/note", Headers: map[string]string{"Idempotency-Key": "k"}, Body: diaryEntry{"command"},
		})
		if problem, ok := errors.AsType[*web.Problem](err); !ok || problem.Status != http.StatusServiceUnavailable || !strings.Contains(problem.Detail, "timer") {
			t.Errorf("got %v, want 503", err)
		}
		d.awaitStatus(0, func(s Status) bool { return s.OverdueSeconds > 20 })
		d.must(kafka.EndTransaction(d.t.Context(), kgo.TryCommit))
		d.expect("a", "early timer late")
		d.awaitStatus(0, func(s Status) bool { return s.OverdueSeconds == 0 })
	})
}

func TestStuckTimersBlockNothing(t *testing.T) {
	withDiary(t, []string{"mail"}, func(d *diary) {
		d.start(0)
		d.start(1)
		d.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 1 })
		for _, stream := range diaryStreams() {
			d.set(stream, "broken", time.Second)
			d.set(stream, "timer", 2*time.Second)
			time.Sleep(2 * time.Second)
			d.command(0, stream, "note", diaryEntry{"command"})
			d.write(letter("mail", 0, stream, "input"))
			d.expect(stream, "timer command input")
		}
		time.Sleep(time.Minute)
		d.expectNotes(2, `"state":"failing"`, `"handlerError":"a bug"`)
		d.isBroken.Store(false)
		for _, stream := range diaryStreams() {
			d.expect(stream, "timer command input broken")
		}
	})
}

// expectNotes checks the number of records with notes, and that each has some parts.
func (d *diary) expectNotes(want int, parts ...string) {
	d.t.Helper()
	end, err := d.log.EndOffsets(d.t.Context(), "gym")
	d.must(err)
	var notes []string
	d.must(d.log.Replay(d.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if strings.Contains(string(r.Value), `"notes"`) {
			notes = append(notes, string(r.Value))
		}
		return nil
	}}))
	all := strings.Join(notes, "\n")
	if len(notes) != want || slices.ContainsFunc(parts, func(part string) bool { return strings.Count(all, part) != want }) {
		d.t.Errorf("want %d notes with %q, got:\n%s", want, parts, all)
	}
}

func TestTimersBehindParkedInputsBlockNothing(t *testing.T) {
	withDiary(t, []string{"mail"}, func(d *diary) {
		d.start(0)
		d.start(1)
		d.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 1 })
		for _, stream := range diaryStreams() {
			d.set(stream, "timer", time.Second)
			d.write(letter("mail", 0, stream, "broken"))
			time.Sleep(2 * time.Second)
			d.write(letter("mail", 0, stream, "late"))
			d.command(0, stream, "note", diaryEntry{"command"})
			d.expect(stream, "command")
		}
		d.expectNotes(2, `"state":"waiting"`)
		d.isBroken.Store(false)
		d.stop(1)
		d.start(0)
		for _, stream := range diaryStreams() {
			d.expect(stream, "command broken timer late")
		}
	})
}

func TestErasureDoesNotBlockTheInputsThatATimerNeeds(t *testing.T) {
	withDiary(t, []string{"post"}, func(d *diary) {
		d.must(d.log.CreateTopics(d.t.Context(), client.EventStoreTopic("post", 1)))
		d.start(0)
		d.set("a", "timer", 10*time.Second)
		d.stop(0)
		time.Sleep(time.Minute)
		for _, stream := range []string{"a", "b"} {
			_, err := d.log.Stream("post", stream).Append(d.t.Context(), client.ExpectNone, client.Event{ID: stream, Type: "sent", Source: "/post", Data: []byte(`{"Text":"late"}`)})
			d.must(err)
		}
		_, err := d.log.Stream("post", "b").Erase(d.t.Context(), client.Expected(0), 1)
		d.must(err)
		d.start(0)
		d.expect("a", "timer late")
	})
}

func TestRefusedTimersAreCounted(t *testing.T) {
	withDiary(t, nil, func(d *diary) {
		d.start(0)
		d.set("a", "refused", time.Second)
		d.set("a", "timer", 2*time.Second)
		d.expect("a", "timer")
		response, err := d.instances[0].Load().ops.web.Do(d.t.Context(), web.Call{Path: "/metrics"})
		if d.must(err); !strings.Contains(string(response.Body), `stela_service_refused_timers_total{service="gym"} 1`) {
			t.Errorf("the metrics are:\n%s", response.Body)
		}
	})
}

func TestTimersGoOnWithoutAnInputTopic(t *testing.T) {
	for _, topics := range [][]string{{"disputes"}, {"disputes", "mail"}} {
		withDiary(t, topics, func(d *diary) {
			d.start(0)
			want := "timer"
			if len(topics) > 1 {
				d.write(letter("mail", 0, "a", "early"))
				want = "early timer"
			}
			d.set("a", "timer", time.Second)
			d.expect("a", want)
			d.awaitStatus(0, func(s Status) bool { return strings.Contains(s.Detail, "disputes does not exist") })

			d.set("a", "timer", 200*time.Millisecond)
			d.must(d.log.CreateTopics(d.t.Context(), client.Topic{Name: "disputes", Partitions: 1}))
			d.write(&kgo.Record{Topic: "disputes", Key: []byte("a"), Value: []byte(`{"Text":"dispute"}`), Timestamp: time.Now().Add(-time.Second)})
			d.expect("a", want+" dispute timer")

			kafka := d.writer()
			defer kafka.Close()
			_, err := kadm.NewClient(kafka).DeleteTopic(d.t.Context(), "disputes")
			d.must(err)
			d.set("b", "timer", time.Second)
			d.expect("b", "timer")
		})
	}
}

// metronome is an entity whose command fails if it sees a time after the due time of its timer.
func metronome(period time.Duration) *Entity[int] {
	c := NewEntity[int]("gym")
	c.SetTopic("gym", 2)
	Event(c, "outcome", func(*int, deskOutcome) {})
	var tick *Timers[struct{}]
	tick = NewTimer(c, "tick", func(d *Decider, _ int, _ struct{}) error {
		tick.Start(d, d.Now().Add(period), struct{}{})
		return nil
	})
	Command(c, "note", func(d *Decider, _ int, text string) error {
		if !d.Exists() {
			tick.Start(d, d.Now().Add(950*time.Millisecond), struct{}{})
		}
		if late := d.Now().Sub(tick.Pending(d)[0].Due); late > 0 {
			return fmt.Errorf("the timer has been due for %v", late)
		}
		return d.Append(deskOutcome{text})
	})
	On(c, "mail", "", nil, func(*Decider, int, diaryEntry) error { return nil })
	return c
}

func TestCommandsNeverSeeADueTimer(t *testing.T) {
	// The last two timers are due again before their own appends have ended, and must not keep the commands out.
	for _, period := range []time.Duration{time.Second, 100 * time.Millisecond, 0} {
		t.Run(period.String(), func(t *testing.T) {
			withDiary(t, nil, func(d *diary) {
				release := auction{arrange: func([]Component) []Component { return []Component{metronome(period)} }}
				d.must(d.deploy(0, release, false))
				d.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 2 })
				d.pipes.SetLatency(100 * time.Millisecond)
				var sending sync.WaitGroup
				for n := range 30 {
					sending.Go(func() {
						_, err := d.instances[0].Load().ops.web.Do(d.t.Context(), web.Call{
							Method: http.MethodPost, Path: "/gym/a/note",
							Headers: map[string]string{"Idempotency-Key": fmt.Sprint(n)}, Body: "",
						})
						if err != nil {
							d.t.Errorf("command %d: %v", n, err)
						}
					})
					time.Sleep(70 * time.Millisecond)
				}
				sending.Wait()
			})
		})
	}
}

func TestStartCommandsFollowDueTimers(t *testing.T) {
	withDiary(t, nil, func(d *diary) {
		c := metronome(time.Hour)
		config := Config{
			Client: d.log, Topics: c.Topics(), State: state.Config{FS: vfs.NewMem(), Dir: "data"},
			Address: "s:80", Listen: d.pipes.Host("s").Listen,
		}
		run := func(text string, limit time.Duration) {
			command, err := c.NewCommand("note", "a", text, fmt.Appendf(nil, "%q", text))
			d.must(err)
			config.First = append(config.First, command)
			ctx, cancel := context.WithTimeout(d.t.Context(), limit)
			defer cancel()
			d.must(New(c.Definition(), config).Run(ctx))
		}
		run("first", 900*time.Millisecond)
		time.Sleep(time.Second)
		run("second", 20*time.Second)
		(&desk{gym: d.gym}).expect(-1, "first", "second")
	})
}
