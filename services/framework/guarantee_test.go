package framework_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

func TestWalletsDecideOnceOnInputsWithoutEvents(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("refused", "move", -5, 10)
		b.send("ignored", "sweep", 0)
		b.send("ignored", "move", 10)
		b.send("commanded", "move", -5)
		b.send("handed-over", "move", -5)
		first := b.up(b.wallets())
		b.command(first, "commanded", 10)
		first.stop()
		b.send("handed-over", "move", 10)
		b.up(b.wallets())
		b.loseCheckpoints()
		b.up(b.wallets())
		b.expect("10", "refused", "ignored", "commanded", "handed-over")
	})
}

func TestWalletsDecideOnceOnParkedInputs(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "move", unlucky, -20, 10)
		former := b.up(b.wallets())
		former.stop()
		b.cured.Store(true)
		b.up(b.wallets()).stop()
		b.run(b.wallets(), former.disk)
		b.expect("13 10", "a")
	})
}

// An input that cannot be decoded names no stream, so inputs with other keys pass it.
func TestWalletsKeepAnInputThatOthersHavePassed(t *testing.T) {
	for _, lost := range []bool{false, true} {
		withBank(t, func(b *bank) {
			strict, lenient := b.wallets(), b.wallets()
			framework.On(strict, "in", "fee", func(string, moved) string { return "a" }, b.move)
			type amount struct{ N float64 }
			framework.On(lenient, "in", "fee", func(string, amount) string { return "a" },
				func(d *framework.Decider, s wallet, e amount) error { return b.move(d, s, moved{int(e.N)}) })
			b.send("x", "fee", 1.5)
			b.send("y", "fee", -5, 10)
			i := b.up(strict)
			if i.stop(); lost {
				b.loseCheckpoints()
				b.up(lenient)
			} else {
				b.run(lenient, i.disk)
			}
			b.expect("10 1", "a")
		})
	}
}

func TestWalletsListLateResponses(t *testing.T) {
	for _, tune := range [][]func(*framework.Effect){nil, {framework.KeyedByStream}} {
		withBank(t, func(b *bank) {
			b.send("a", "move", 1)
			b.send("b", "move", 1)
			i := b.up(slowCheck(b.wallets(), tune...))
			b.expect("1 -1", "a", "b")
			if listed := b.rejected(i); strings.Count(listed, " 4711 ") != 2 || !strings.Contains(i.logged.String(), "OnLate") {
				t.Errorf("listed %s, logged %s", listed, &i.logged)
			}
		})
	}
}

func TestWalletsReadAddedPartitions(t *testing.T) {
	withBank(t, func(b *bank) {
		view := framework.NewReadModel[int]("view")
		framework.Project(view, "in", "move", nil, func(sum *int, e moved) { *sum += e.N })
		b.up(slowCheck(b.wallets()))
		reader := b.up(view)
		_, err := b.admin.CreatePartitions(b.t.Context(), 1, "in")
		succeed(b.t, err)
		r := b.event("a", "move", 1)
		r.Partition = 1
		b.produce(r)
		time.Sleep(10 * time.Second)
		b.expect("1 -1", "a")
		awaitComponentState(b.t, reader.Service, view, "a", 1)
	})
}

func TestWalletsReadStructuredEvents(t *testing.T) {
	for _, trusted := range []bool{false, true} {
		withBank(t, func(b *bank) {
			for _, members := range []string{`"id":"a","data":{"N":1}`, `"id":"a","data":{"N":1}`, `"id":"b","data_base64":"eyJOIjoyfQ=="`, `"id":`} {
				b.produce(&kgo.Record{
					Topic: "in", Key: []byte("a"), Value: []byte(`{"specversion":"1.0","source":"/services/bank","type":"move",` + members + `}`),
					Headers: []kgo.RecordHeader{{Key: "content-type", Value: []byte("application/cloudevents+json; charset=UTF-8")}},
				})
			}
			c := b.wallets()
			if trusted {
				c.Trust("in", "bank")
			}
			i := b.up(c)
			b.expect("1 2", "a")
			if status := i.Status(b.t.Context()); status.Parked+status.Foreign != 1 {
				t.Errorf("the malformed event is not counted: %+v", status)
			}
		})
	}
}

func TestWalletsForgetErasedInputs(t *testing.T) {
	for _, running := range []bool{true, false} {
		withBank(t, func(b *bank) {
			succeed(b.t, b.log.ConvertTopic(b.t.Context(), "in"))
			b.send("a", "move", -4711, unlucky, 5)
			b.send("b", "move", -42, unlucky)
			i := b.up(b.wallets())
			if !running { // Another instance moves the checkpoints past the erasure.
				i.stop()
				b.up(b.wallets())
			}
			_, err := b.log.Stream("in", "a").Erase(b.t.Context(), client.ExpectAny, 2)
			succeed(b.t, err)
			b.expect("5", "a")
			b.started[len(b.started)-1].stop()
			b.cured.Store(true)
			i = b.run(b.wallets(), i.disk)
			b.expect("5", "a")
			b.expect("13", "b")
			if listed := b.rejected(i); strings.Contains(listed, "4711") || !strings.Contains(listed, "-42") {
				t.Errorf("listed %s", listed)
			}
		})
	}
}

func TestWalletsSayWhyTheyWait(t *testing.T) {
	withBank(t, func(b *bank) {
		c := b.wallets()
		framework.On(c, "misspelled", "move", nil, b.move)
		framework.Call(c, "check", func(s wallet) (int, bool) { return s.Balance, true },
			func(_ context.Context, _ string, n int) (moved, error) {
				return moved{1 / n}, errors.New("wrong API key")
			}, b.move)
		i := b.up(c)
		if detail := i.Status(b.t.Context()).Detail; !strings.Contains(detail, "misspelled does not exist") {
			t.Errorf("the status says %q", detail)
		}
		b.command(i, "a", 0)
		b.command(i, "b", 1)
		time.Sleep(10 * time.Second)
		for text, want := range map[string]int{"wrong API key": 1, "divide by zero": 1, "misspelled does not exist": 1, "not responding": 0} {
			if got := strings.Count(i.logged.String(), text); got != want {
				t.Errorf("%q is logged %d times, want %d", text, got, want)
			}
		}
	})
}

func TestWalletsHandleLateResponses(t *testing.T) {
	withBank(t, func(b *bank) {
		c := slowCheck(b.wallets())
		framework.OnLate(c, "check", func(d *framework.Decider, _ wallet, request, response int) error {
			return d.Append(moved{request}, moved{response})
		})
		b.send("a", "move", 1)
		b.up(c)
		b.expect("1 -1 7 4711", "a")
	})
}

func TestWalletsEachGetAnInputOnce(t *testing.T) {
	withBank(t, func(b *bank) {
		c := b.wallets()
		framework.OnEach(c, "in", "all", func(string, moved) []string { return append([]string{"a", ""}, walletKeys...) }, b.move)
		b.send("x", "all", -1, 2, unlucky, 3)
		first := b.up(c)
		b.expect("2", walletKeys...)
		b.cured.Store(true)
		b.up(c)
		b.expect("2 13 3", walletKeys...)
		if parked := first.Status(b.t.Context()).Parked; parked != 0 {
			t.Errorf("%d inputs are still parked", parked)
		}
		b.loseCheckpoints()
		b.up(c)
		b.expect("2 13 3", walletKeys...)
	})
}

func TestWalletsReleaseParkedInputsInOrder(t *testing.T) {
	withBank(t, func(b *bank) {
		c := b.wallets()
		framework.On(c, "in", "pay", func(string, moved) string { return "a" }, b.move)
		b.send("x", "pay", unlucky, "malformed", -1, 2, 3)
		b.send("y", "pay", "malformed", -17)
		i := b.up(c)
		for _, offset := range []int64{5, 1} {
			_, err := i.ops.DropParked(b.t.Context(), framework.ParkedChoice{Offset: &offset})
			succeed(b.t, err)
		}
		b.cured.Store(true)
		_, err := i.ops.ReplayParked(b.t.Context())
		succeed(b.t, err)
		b.expect("13 -1 2 3 -17", "a")
	})
}

// An earlier release records the response to a KeyedByStream call without naming the call.
func TestWalletsTakeNoRepeatedResponseForALateOne(t *testing.T) {
	withBank(t, func(b *bank) {
		i := b.up(slowCheck(b.wallets(), framework.KeyedByStream))
		b.command(i, "a", 1)
		time.Sleep(500 * time.Millisecond)
		stream := b.log.Stream("wallets", "a")
		events, _, err := stream.Read(b.t.Context(), client.ReadRequest{})
		succeed(b.t, err)
		_, err = stream.Append(b.t.Context(), 0, client.Event{
			ID: event.StepID("wallets", "moved", "a"), Type: "moved", Source: event.Source("wallets"), Time: time.Now(),
			Data: []byte(`{"N":4711}`), Extensions: []client.Attribute{{Name: "causationid", Value: events[0].ID}},
		})
		succeed(b.t, err)
		if b.expect("1 4711", "a"); strings.Contains(b.rejected(i), "4711") {
			t.Errorf("listed %s", b.rejected(i))
		}
	})
}
