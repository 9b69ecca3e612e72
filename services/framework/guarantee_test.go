package framework_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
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
			strict.StartAt("in", "fee", time.Time{})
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

func TestWalletsReadAddedPartitions(t *testing.T) {
	withBank(t, func(b *bank) {
		view := framework.NewReadModel[int]("view")
		framework.Project(view, "in", "move", nil, func(sum *int, e moved) { *sum += e.N })
		b.up(b.walletsWithReturn())
		reader := b.up(view)
		_, err := b.admin.CreatePartitions(b.t.Context(), 1, "in")
		succeed(b.t, err)
		for _, eventType := range []string{"move", "lend"} {
			r := b.event("a", eventType, 1)
			r.Partition = 1
			b.produce(r)
		}
		time.Sleep(10 * time.Second)
		b.expect("1 1 -1", "a")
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
		check := framework.NewCall(c, "check",
			func(_ context.Context, _ string, n int) (moved, error) {
				return moved{1 / n}, errors.New("wrong API key")
			}, func(d *framework.Decider, s wallet, _ int, e moved) error { return b.move(d, s, e) })
		framework.Command(c, "check", func(d *framework.Decider, _ wallet, n int) error { check.Start(d, n); return nil })
		i := b.up(c)
		if detail := i.Status(b.t.Context()).Detail; !strings.Contains(detail, "misspelled does not exist") {
			t.Errorf("the status says %q", detail)
		}
		for _, n := range []string{"0", "1"} {
			in, err := c.NewCommand("check", n, "", []byte(n))
			succeed(t, err)
			_, err = i.Command(b.t.Context(), in)
			succeed(t, err)
		}
		time.Sleep(10 * time.Second)
		for text, want := range map[string]int{"wrong API key": 1, "divide by zero": 1, "misspelled does not exist": 1, "not responding": 0} {
			if got := strings.Count(i.logged.String(), text); got != want {
				t.Errorf("%q is logged %d times, want %d", text, got, want)
			}
		}
	})
}

func TestWalletsEachGetAnInputOnce(t *testing.T) {
	withBank(t, func(b *bank) {
		c := b.wallets()
		framework.OnEach(c, "in", "all", func(string, moved) []string { return append([]string{"a", ""}, walletKeys...) }, b.move)
		c.StartAt("in", "all", time.Time{})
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
		c.StartAt("in", "pay", time.Time{})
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
