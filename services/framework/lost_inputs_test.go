package framework_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/framework"
)

// recoverWithout takes the node back to before some work, except for the topic jobs. That is what a
// survivor has if it lags only in the shards of the inputs.
func (f *fleet) recoverWithout(work func()) { f.recoverKeeping([]string{"jobs"}, work) }

// recoverKeeping takes the node back to before some work, except for some topics.
func (f *fleet) recoverKeeping(topics []string, work func()) {
	ctx, copied := f.t.Context(), vfs.NewMem()
	from, err := f.log.EndOffsets(ctx, topics...)
	succeed(f.t, err)
	f.restartNode(func() {
		_, err := vfs.Clone(f.disk, copied, server.DefaultData, server.DefaultData)
		succeed(f.t, err)
	})
	work()
	to, err := f.log.EndOffsets(ctx, topics...)
	succeed(f.t, err)
	var survivors []*client.Record
	succeed(f.t, f.log.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(r client.Record) error {
		survivor := &client.Record{Topic: r.Topic, Key: slices.Clone(r.Key), Value: slices.Clone(r.Value)}
		for _, h := range r.Headers {
			survivor.Headers = append(survivor.Headers, client.Header{Name: strings.Clone(h.Name), Value: slices.Clone(h.Value)})
		}
		survivors = append(survivors, survivor)
		return nil
	}}))
	f.restartNode(func() {
		f.disk = copied
		_, err := server.Recover(server.RecoverConfig{Data: server.DefaultData, Storage: copied, Accept: true})
		succeed(f.t, err)
	})
	producer, err := f.log.Producer(client.ProducerConfig{})
	succeed(f.t, err)
	defer producer.Close()
	succeed(f.t, producer.Produce(ctx, survivors...))
}

// work runs an instance until it has done some more jobs.
func (f *fleet) work(count int) {
	i := f.start()
	f.ask(count)
	f.finish(time.Minute, i)
	i.stop()
}

// wantLost starts an instance, and checks that it reports exactly the jobs in a range.
func (f *fleet) wantLost(from, to int) *jobInstance {
	f.t.Helper()
	i := f.start()
	time.Sleep(10 * time.Second)
	succeed(f.t, i.Ready())
	status := i.Status(f.t.Context())
	if status.LostInputStreams != to-from || strings.Contains(status.Detail, "confirm-restore --topic jobs") != (to > from) || strings.Contains(status.Detail, `"`) {
		f.t.Errorf("the status has %d streams and the detail %q, want %d streams", status.LostInputStreams, status.Detail, to-from)
	}
	for n := range f.asked {
		isNamed := strings.Contains(i.logged.String(), fmt.Sprintf(`has lost" service=jobs stream=job-%d topic=requests`, n))
		if isNamed != (from <= n && n < to) {
			f.t.Errorf("the log names job %d: %t", n, isNamed)
		}
	}
	return i
}

func TestDecisionsOnLostInputsAreReported(t *testing.T) {
	for name, afterLoss := range map[string]func(f *fleet){
		"the input ends before the decisions": func(*fleet) {},
		"other inputs have taken the offsets": func(f *fleet) { f.ask(20) },
		"the lost inputs have come again":     func(f *fleet) { f.request(4, 9, "{}"); f.request(4, 9, "{}") },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(_ *testing.T, f *fleet) {
				f.work(4)
				f.recoverWithout(func() { f.work(5) })
				afterLoss(f)
				f.wantLost(4, 9).stop()
				f.wantLost(4, 9) // A restart does not end the report.
			})
		})
	}
}

func TestConfirmationSettlesOnlyTheReportedLoss(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.work(4)
		f.recoverWithout(func() {})
		f.wantLost(0, 0).stop()

		f.recoverWithout(func() { f.work(2) })
		i := f.wantLost(4, 6)
		succeed(t, f.confirmRestore())
		f.within(5*time.Second, "the report ends", func() bool { return i.Status(t.Context()).LostInputStreams == 0 })
		i.stop()
		f.wantLost(0, 0).stop()

		f.recoverWithout(func() { f.work(3) })
		f.wantLost(6, 9)
	})
}

func TestLostInputThatOnlyStartedATimer(t *testing.T) {
	c := framework.NewEntity[job]("jobs")
	expiry := framework.NewTimer(c, "expiry", func(*framework.Decider, job, struct{}) error { return nil })
	framework.Event(c, "asked", func(s *job, _ jobAsked) { s.Asked++ })
	framework.On(c, "requests", "", nil, func(d *framework.Decider, _ job, _ jobAsked) error {
		expiry.Start(d, d.Now().Add(time.Hour), struct{}{})
		return nil
	})
	withFleet(t, func(t *testing.T, f *fleet) {
		lostAfter := func(requests int) int {
			i := f.run(c, vfs.NewMem())
			defer i.stop()
			f.ask(requests)
			time.Sleep(10 * time.Second)
			return i.Status(t.Context()).LostInputStreams
		}
		lostAfter(1)
		f.recoverWithout(func() { lostAfter(2) })
		if got := lostAfter(1); got != 2 {
			t.Errorf("the status has %d streams, want 2", got)
		}
	})
}

func TestCheckpointsThatOutliveTheirEvents(t *testing.T) {
	for name, test := range map[string]struct {
		survivors []string
		afterLoss func(f *fleet)
	}{
		"the decisions are lost":              {[]string{"requests", "jobs-checkpoints"}, func(*fleet) {}},
		"other inputs have taken the offsets": {[]string{"jobs", "jobs-checkpoints"}, func(f *fleet) { f.ask(20) }},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(_ *testing.T, f *fleet) {
				work := func(count int) {
					i := f.start()
					f.ask(count)
					f.finish(time.Minute, i)
					time.Sleep(3 * time.Second) // The checkpoints pass all inputs.
					i.stop()
				}
				work(4)
				f.recoverKeeping(test.survivors, func() { work(5) })
				test.afterLoss(f)
				work(0)

				// Neither a restart nor a recovery that loses nothing reads the inputs again.
				f.recoverWithout(func() {})
				work(0)
				if logged := f.started[len(f.started)-1].logged.String(); strings.Contains(logged, "checkpoints") {
					f.t.Error(logged)
				}
			})
		})
	}
}

func TestAddedReactionKeepsItsStartAfterALoss(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.siblingTopic = "requests"
		var got atomic.Int64 // by the added reaction
		run := func(isAdded bool, requests int) {
			c := framework.NewEntity[job]("jobs")
			framework.Event(c, "asked", func(s *job, _ jobAsked) { s.Asked++ })
			framework.On(c, "requests", "other", nil, func(*framework.Decider, job, jobAsked) error { return nil })
			if isAdded {
				framework.On(c, "requests", "asked", nil, func(d *framework.Decider, _ job, e jobAsked) error {
					got.Add(1)
					return d.Append(e)
				})
			}
			defer f.run(c, vfs.NewMem()).stop()
			time.Sleep(5 * time.Second)
			producer, err := f.log.Producer(client.ProducerConfig{})
			succeed(t, err)
			defer producer.Close()
			for range requests {
				id := fmt.Append(nil, "job-", f.asked)
				f.asked++
				succeed(t, producer.Produce(t.Context(), &client.Record{Topic: "requests", Key: id, Value: []byte("{}"), Headers: []client.Header{
					{Name: "ce_specversion", Value: []byte("1.0")},
					{Name: "ce_source", Value: []byte("test")},
					{Name: "ce_id", Value: id},
					{Name: "ce_type", Value: []byte("asked")},
				}}))
			}
			time.Sleep(5 * time.Second)
		}
		run(false, 10)
		run(true, 2)
		f.recoverKeeping([]string{"requests", "jobs-checkpoints"}, func() { run(true, 3) })
		got.Store(0)
		run(true, 0)
		if got.Load() != 3 {
			t.Errorf("the reaction got %d inputs, want the 3 whose decisions were lost", got.Load())
		}
	})
}
