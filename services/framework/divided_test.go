package framework_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

func divided[S any](c *framework.Entity[S]) *framework.Entity[S] {
	c.Divide()
	return c
}

// spread starts instances until there are so many, and waits until each holds only its share.
func (f *fleet) spread(c framework.Component, count int, instances ...*jobInstance) []*jobInstance {
	f.t.Helper()
	for len(instances) < count {
		instances = append(instances, f.run(c, vfs.NewMem()))
	}
	f.within(30*time.Second, "the state is divided", func() bool {
		return !slices.ContainsFunc(instances, func(i *jobInstance) bool {
			s := i.Status(f.t.Context())
			return s.OwnedPartitions != 6/count || s.HeldPartitions != min(6, 12/count) || s.State != "ready" || strings.Contains(s.Detail, "partitions")
		})
	})
	return instances
}

func (f *fleet) holds(i *jobInstance, stream string) bool {
	return strings.Contains(i.Status(f.t.Context()).Held, fmt.Sprint(client.PartitionOf(stream, 6)))
}

// awaitEvents waits until the jobs have so many records each. Each event comes with one about its call or timer.
func (f *fleet) awaitEvents(limit time.Duration, each int) {
	f.t.Helper()
	f.within(limit, "the jobs have their events", func() bool {
		end, _ := f.log.EndOffsets(f.t.Context(), "jobs")
		return end.Events() == int64(each*f.asked)
	})
}

func (f *fleet) verify(instances ...*jobInstance) {
	f.t.Helper()
	for _, i := range instances {
		succeed(f.t, i.ops.StartRebuild(f.t.Context(), false))
		f.within(5*time.Second, "the state equals a rebuild", func() bool {
			report, _ := i.ops.Rebuild(f.t.Context())
			return report.State == framework.RebuildVerified
		})
	}
}

func (b *bank) alignRequests() {
	b.deleteTopic("requests")
	succeed(b.t, b.log.CreateTopics(b.t.Context(), client.EventStoreTopic("requests", 6)))
}

func TestDividedJobsOutliveAnOwnerAndItsStandby(t *testing.T) {
	withBank(t, func(b *bank) {
		b.alignRequests()
		c := divided(b.jobs())
		all := b.spread(c, 1)
		b.ask(24)
		b.awaitEvents(5*time.Second, 4)
		all = b.spread(c, 6, all...)
		b.verify(all[0])
		all = slices.DeleteFunc(all, func(i *jobInstance) bool {
			holds := b.holds(i, "job-0")
			if holds {
				i.kill()
			}
			return holds
		})
		b.ask(24)
		b.awaitEvents(2*jobLifetime, 6)
		if calls := b.calls.Load(); len(all) != 4 || calls != 48 {
			b.t.Errorf("%d instances are left, and have made %d calls", len(all), calls)
		}
		b.verify(all...)
	})
}

func TestDividedDigestWaitsForAnEmptyDisk(t *testing.T) {
	withBank(t, func(b *bank) {
		c := divided(b.jobs())
		first := b.spread(c, 1)[0]
		b.ask(12)
		b.awaitEvents(2*jobLifetime, 6)
		time.Sleep(time.Second)
		want, err := first.ops.Digest(b.t.Context(), "")
		succeed(b.t, err)
		first.kill()
		second := b.run(c, vfs.NewMem())
		var got framework.DigestReport
		b.within(time.Minute, "it has a digest", func() bool {
			got, err = second.ops.Digest(b.t.Context(), "")
			return err == nil
		})
		if got.Digest != want.Digest {
			b.t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// An instance does not fetch the inputs of others, so it has to notice in another way that they wait.
func TestDividedTakeoverOfAlignedInputs(t *testing.T) {
	withBank(t, func(b *bank) {
		b.alignRequests()
		all := b.spread(divided(b.jobs()), 3)
		time.Sleep(3 * time.Second)
		all[0].kill()
		b.ask(12)
		b.awaitEvents(4*time.Second, 4)
	})
}

// The checkpoints cover input partitions that their writers have never fetched.
func TestDividedRolloutAndRollback(t *testing.T) {
	withBank(t, func(b *bank) {
		b.alignRequests()
		all := []*jobInstance{b.up(b.jobs()), b.start(), b.start()}
		for _, c := range []*framework.Entity[job]{divided(b.jobs()), b.jobs()} {
			isDivided := new(c.Definition()).IsDivided()
			for n, i := range slices.Backward(all) {
				b.ask(6)
				time.Sleep(3 * time.Second)
				if i.stop(); n == 2 && isDivided {
					i.disk = vfs.NewMem()
				}
				all[n] = b.run(c, i.disk)
				b.within(10*time.Second, "it is ready", func() bool { return all[n].Ready() == nil })
			}
			if isDivided {
				b.spread(c, 3, all...)
			}
		}
		b.awaitEvents(2*jobLifetime, 6)
		b.divide(all...)
		time.Sleep(time.Second)
		for _, i := range all {
			if total := b.total(i); total != (job{36, 36, 36}) {
				b.t.Errorf("an undivided instance has %+v", total)
			}
		}
		b.verify(all...)
	})
}

// Instances that skip partitions must fetch them once another release routes their inputs elsewhere.
func TestDividedInputsStopBeingAligned(t *testing.T) {
	withBank(t, func(b *bank) {
		b.alignRequests()
		release := func(stream func(string, jobAsked) string) framework.Component {
			c := framework.NewEntity[job]("jobs")
			framework.Event(c, "asked", func(s *job, _ jobAsked) { s.Asked++ })
			framework.On(c, "requests", "", stream, func(d *framework.Decider, _ job, e jobAsked) error { return d.Append(e) })
			return divided(c)
		}
		b.spread(release(nil), 2)
		b.run(release(func(key string, _ jobAsked) string { return "new-" + key }), vfs.NewMem())
		for range 15 {
			b.ask(8)
			time.Sleep(time.Second)
		}
		b.awaitEvents(10*time.Second, 1)
	})
}

func TestDividedInstancesAgreeOnEveryStream(t *testing.T) {
	withBank(t, func(b *bank) {
		c, ctx := divided(b.wallets()), b.t.Context()
		all := b.spread(c, 3)
		// expect reads a stream on each instance, and then sends the same command to each.
		expect := func(stream, want string) {
			b.t.Helper()
			time.Sleep(2 * time.Second)
			for _, i := range all {
				var s wallet
				succeed(b.t, i.ReadStream(ctx, stream, func(tx *state.Tx) error { s, _ = c.Get(tx, stream); return nil }))
				in, _ := c.NewCommand("move", stream, "", []byte(`{"N":-1000}`))
				result, err := i.Command(ctx, in)
				if errors.Is(err, framework.ErrParked) {
					result.Refusal = "parked"
				}
				if got := fmt.Sprint(s.Balance, " ", result.Refusal); got != want {
					b.t.Errorf("%s is %q (%v), want %q; held: %t", stream, got, err, want, b.holds(i, stream))
				}
			}
		}
		add := func(stream, source string, data ...string) {
			var events []client.Event
			for _, value := range data {
				b.sent++
				events = append(events, client.Event{ID: fmt.Sprint(b.sent), Type: "moved", Source: source, Time: time.Now(), Data: []byte(value)})
			}
			_, err := b.log.Stream("wallets", stream).Append(ctx, client.ExpectAny, events...)
			succeed(b.t, err)
		}
		const own, one = "/services/wallets", `{"N":1}`

		for _, i := range all {
			time.Sleep(time.Millisecond) // Only its time tells an append from that of another instance.
			in, _ := c.NewCommand("move", "a&b=%/ü", "once", []byte(`{"N":5}`))
			if result, err := i.Command(ctx, in); err != nil || result.Duplicate != (i != all[0]) {
				b.t.Errorf("a repeated command: %+v, %v", result, err)
			}
			b.command(i, "a&b=%/ü", 1)
		}
		expect("a&b=%/ü", "8 no-funds")

		add("truncated", own, slices.Repeat([]string{one}, 600)...)
		add("truncated", "/stranger", one)
		_, err := b.log.Stream("wallets", "truncated").Truncate(ctx, client.ExpectAny, 500)
		succeed(b.t, err)
		for _, i := range all {
			b.command(i, "truncated", 1)
		}
		expect("truncated", "603 no-funds")

		add("unseen", own, one, one)
		for _, stream := range []string{"truncated", "unseen"} {
			_, err = b.log.Stream("wallets", stream).Erase(ctx, client.ExpectAny, 1)
			succeed(b.t, err)
			expect(stream, "0 stream-erased")
		}

		add("parked", own, one, `{"N":"x"}`, one)
		expect("parked", "1 parked")
		all = b.spread(c, 6, all...)
		expect("parked", "1 parked")
		for _, i := range all {
			if parked := i.Status(ctx).Parked; (parked == 2) != b.holds(i, "parked") {
				b.t.Errorf("%d events are parked in partitions %s", parked, i.Status(ctx).Held)
			}
		}
		holder := slices.IndexFunc(all, func(i *jobInstance) bool { return b.holds(i, "parked") })
		_, err = all[holder].ops.DropParked(ctx, framework.ParkedChoice{Key: "parked"})
		succeed(b.t, err)
		expect("parked", "2 no-funds")
		b.verify(all...)
		if err := all[0].Read(func(*state.Tx) error { return nil }); err == nil {
			b.t.Error("Read offers a state that lacks streams")
		}
	})
}

// A single instance holds all streams, so without an error the mistake would show only after scaling.
func TestDividedReadOfASecondStreamFails(t *testing.T) {
	withBank(t, func(b *bank) {
		c := divided(b.wallets())
		notes := framework.NewRows[string](c, "notes")
		i := b.spread(c, 1)[0]
		for name, find := range map[string]func(*state.Tx, string) bool{
			"state":   func(tx *state.Tx, stream string) bool { _, found := c.Get(tx, stream); return found },
			"rows":    func(tx *state.Tx, stream string) bool { _, found := notes.Read(tx, stream, "a"); return found },
			"erasure": func(tx *state.Tx, stream string) bool { return framework.IsErased(tx, "wallets", stream) },
		} {
			for stream, want := range map[string]string{"a": "found: false", "b": `ReadStream for "a" also reads "b"`} {
				err := i.ReadStream(b.t.Context(), "a", func(tx *state.Tx) error { return fmt.Errorf("found: %t", find(tx, stream)) })
				if !strings.Contains(fmt.Sprint(err), want) {
					b.t.Errorf("the %s of %s: got %v, want %s", name, stream, err, want)
				}
			}
		}
	})
}

func TestDividedInstanceServesWhileItLoads(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		c, release := divided(finishingJobs(0)), make(chan struct{})
		ask := func(i *jobInstance, stream, body string) {
			in, _ := c.NewCommand("ask", stream, "", []byte(body))
			_, err := i.Command(t.Context(), in)
			succeed(t, err)
		}
		first := f.spread(c, 1)[0]
		for n := range 30 {
			ask(first, fmt.Sprint("job-", n), `{"Poison":true}`)
		}
		time.Sleep(3 * time.Second)
		slow := framework.NewEntity[job]("jobs")
		framework.Event(slow, "asked", func(s *job, e jobAsked) {
			if s.Asked++; e.Poison {
				<-release
			}
		})
		framework.Event(slow, "done", func(s *job, _ jobDone) { s.Done++ })
		framework.On(slow, "requests", "", nil, func(d *framework.Decider, _ job, e jobDone) error { return d.Append(e) })
		second := f.run(divided(slow), vfs.NewMem())
		ask(second, "new", "{}")
		time.Sleep(10 * time.Second)
		if owned := first.Status(t.Context()).OwnedPartitions; owned != 6 || second.Ready() == nil {
			t.Errorf("during the load, the first instance owns %d partitions, and the second says %v", owned, second.Ready())
		}
		if report, err := second.ops.Parked(t.Context(), 0); report.Held != "none" {
			t.Errorf("during the load, the parked events are said to cover the partitions %q: %v", report.Held, err)
		}
		close(release)
		f.spread(c, 2, first, second)
	})
}
