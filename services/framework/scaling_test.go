package framework_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

func TestScaleCallsAreBacklog(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.slots = 100
		i := f.start()
		f.ask(1000)
		f.within(1500*time.Millisecond, "calls show as lag", func() bool {
			s := i.Status(t.Context())
			return s.PendingCalls > 200 && s.LagEvents >= s.PendingCalls && s.QueuedSeconds > 0.5 && s.LagSeconds >= s.QueuedSeconds
		})
		f.finish(2*time.Second, i)
		f.within(time.Second, "no lag", func() bool { return i.Status(t.Context()).LagEvents == 0 })
		if calls := f.calls.Load(); calls != 1000 {
			t.Errorf("%d calls for 1000 jobs", calls)
		}
	})
}

func TestScaleCommandWaitsForTheStart(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		c := f.jobs()
		in, err := c.NewCommand("ask", "job", "", []byte("{}"))
		succeed(t, err)
		if result, err := f.run(c, vfs.NewMem()).Command(t.Context(), in); err != nil || !result.Wrote {
			t.Errorf("%+v, %v", result, err)
		}
	})
}

func TestScaleThreeInstances(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a := f.start()
		f.divide(a)
		f.ask(600)
		alone := f.finish(time.Minute, a)
		f.divide(a, f.start(), f.start())
		f.ask(600)
		if together := f.finish(time.Minute, a); alone < together*5/2 || f.calls.Load() != 1200 || f.decisions.Load() != 1200 {
			t.Errorf("%v alone, %v together, %d calls, %d decisions", alone, together, f.calls.Load(), f.decisions.Load())
		}
		time.Sleep(2 * jobLifetime)
		before, err := f.log.EndOffsets(t.Context(), "jobs-checkpoints")
		succeed(t, err)
		time.Sleep(10 * time.Second)
		after, err := f.log.EndOffsets(t.Context(), "jobs-checkpoints")
		succeed(t, err)
		signs := map[string]int{}
		succeed(t, f.log.Replay(t.Context(), client.ReplayRequest{From: before, To: after, Visit: func(r client.Record) error {
			if signs[string(r.Key)]++; signs[string(r.Key)] > 1 || !strings.HasPrefix(string(r.Key), "instance/") {
				t.Errorf("an idle instance wrote more than one sign of life: %s", r.Value)
			}
			return nil
		}}))
	})
}

func TestScaleTakeover(t *testing.T) {
	for name, test := range map[string]func(f *fleet, a, b *jobInstance){
		"inputs": func(f *fleet, a, b *jobInstance) {
			time.Sleep(time.Second)
			b.kill()
			f.ask(12)
			f.finish(5*time.Second, a)
		},
		"calls": func(f *fleet, a, b *jobInstance) {
			f.ask(200)
			time.Sleep(2 * time.Second)
			b.kill()
			f.divide(a)
			f.finish(time.Minute, a)
		},
		"timers": func(f *fleet, a, b *jobInstance) {
			time.Sleep(jobLifetime - 100*time.Millisecond)
			b.kill()
			f.within(5*time.Second, "timers fire", func() bool { return f.total(a).Expired == f.asked })
		},
		"restart": func(f *fleet, a, b *jobInstance) {
			b.stop()
			f.divide(a)
			a.kill()
			a.stop()
			f.ask(1)
			f.finish(time.Second, f.run(f.jobs(), a.disk))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(_ *testing.T, f *fleet) {
				a, b := f.start(), f.start()
				f.divide(a, b)
				f.ask(12)
				test(f, a, b)
			})
		})
	}
}

func TestScaleParkedInputsOutliveTheirOwner(t *testing.T) {
	for _, count := range []int{12, 1100} { // The second number is more than a checkpoint lists.
		withFleet(t, func(t *testing.T, f *fleet) {
			f.slots, f.asked = 500, count
			a := f.start()
			f.request(0, count, `{"Poison":true}`)
			f.ask(12)
			time.Sleep(4 * time.Second)
			a.kill()
			b := f.start()
			f.within(5*time.Second, "parked again", func() bool { return b.Status(t.Context()).Parked == int64(count) })
			_, err := b.ops.DropParked(t.Context(), framework.ParkedChoice{Key: "job-3"})
			succeed(t, err)
			b.kill()
			f.cured.Store(true)
			c := f.start()
			time.Sleep(8 * time.Second)
			if done := f.total(c).Done; done != f.asked-1 {
				t.Errorf("%d of %d jobs are done, and one was dropped", done, f.asked)
			}
		})
	}
}

// An earlier release reads only the database's checkpoint, and takes it for all partitions.
func TestScaleLocalCheckpointWaitsForOthers(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, b := f.start(), f.start()
		f.divide(a, b)
		f.ask(12)
		time.Sleep(3 * time.Second)
		b.kill()
		f.ask(12)
		time.Sleep(time.Second)
		a.stop()
		database, err := state.Open(state.Config{FS: a.disk, Dir: "jobs"})
		succeed(t, err)
		defer database.Close()
		tx := database.Begin()
		defer tx.Discard()
		if inputs := tx.Inputs(); inputs.Events() != 12 {
			t.Errorf("the checkpoint is %s, but only 12 inputs are decided on for all partitions", inputs)
		}
	})
}

func (f *fleet) appendUnknown() client.AppendResult {
	succeed(f.t, f.log.CreateTopics(f.t.Context(), f.jobs().Topics()...))
	e := client.Event{ID: "1", Type: "newer", Source: event.Source("jobs"), Time: time.Now(), Data: []byte("{}")}
	at, err := f.log.Stream("jobs", "job-0").Append(f.t.Context(), client.ExpectAny, e)
	succeed(f.t, err)
	return at
}

func TestScaleLocalProgressMovesToTheLog(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.ask(12)
		at, disk := f.appendUnknown(), vfs.NewMem()
		end, err := f.log.EndOffsets(t.Context(), "requests")
		succeed(t, err)
		database, err := state.Open(state.Config{FS: disk, Dir: "jobs"})
		succeed(t, err)
		tx := database.Begin()
		for partition, next := range end["requests"] {
			tx.SetInput("requests", int32(partition), next)
		}
		tx.Drop(state.RecordPosition{Topic: "jobs", Partition: at.Partition, Offset: at.FirstOffset})
		succeed(t, errors.Join(tx.Commit(), database.Close()))
		for _, disk := range []vfs.FS{disk, vfs.NewMem()} {
			i := f.run(f.jobs(), disk)
			time.Sleep(5 * time.Second)
			if s := i.Status(t.Context()); s.Parked != 0 || s.LagEvents != 0 || f.decisions.Load() != 0 {
				t.Errorf("%d decisions, status %+v", f.decisions.Load(), s)
			}
			i.stop()
		}
	})
}

func TestScaleDropsAreShared(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		newer := f.jobs()
		framework.Event(newer, "newer", func(s *job, _ struct{}) { s.Expired = 7 })
		f.appendUnknown()
		a, b, c := f.start(), f.start(), f.run(newer, vfs.NewMem())
		f.divide(a, b, c)
		f.ask(12)
		time.Sleep(2 * time.Second)
		_, err := a.ops.DropParked(t.Context(), framework.ParkedChoice{All: true})
		succeed(t, err)
		f.finish(5*time.Second, a)
		want := f.digest(a)
		for _, i := range []*jobInstance{b, c, f.start()} {
			f.within(5*time.Second, "equal digests", func() bool { return f.digest(i) == want })
		}
		rebuilt, err := framework.Rebuild(t.Context(), framework.RebuildRequest{
			Definition: f.jobs().Definition(), Source: f.log, State: state.Config{FS: vfs.NewMem(), Dir: "jobs"},
		})
		succeed(t, err)
		defer rebuilt.Close()
		if rebuilt.Digest.String() != want {
			t.Error("a rebuild without a state has another digest")
		}
	})
}

// Instances join, stop and die at random, with and without their directories, while some inputs
// are parked. Afterwards every job has each of its events once.
func TestScaleRandomMembership(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				random := rand.New(rand.NewPCG(seed, 1))
				var live []*jobInstance
				for range 25 {
					f.request(f.asked, f.asked+1, `{"Poison":true}`)
					f.asked++
					f.ask(random.IntN(12))
					time.Sleep(time.Duration(random.IntN(2500)) * time.Millisecond)
					n := random.IntN(4)
					if n >= len(live) {
						live = append(live, f.start())
						continue
					}
					victim := live[n]
					if live = slices.Delete(live, n, n+1); random.IntN(3) > 0 {
						victim.kill()
					}
					if victim.stop(); random.IntN(2) == 0 {
						live = append(live, f.run(f.jobs(), victim.disk))
					}
				}
				for _, i := range live {
					i.kill()
				}
				f.cured.Store(true)
				a, b := f.start(), f.start()
				time.Sleep(2 * jobLifetime)
				if got := f.total(a); got != (job{f.asked, f.asked, f.asked}) || f.digest(a) != f.digest(b) {
					t.Errorf("%d jobs: %+v, digests %s and %s", f.asked, got, f.digest(a), f.digest(b))
				}
			})
		})
	}
}
