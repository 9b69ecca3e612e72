package services_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
)

func inEurope(key string, _ moved) string { return "eu-" + key }

func (b *bank) paying(stream func(string, moved) string) *framework.Entity[wallet] {
	c := b.wallets()
	framework.On(c, "in", "pay", stream, b.move)
	return c
}

func (b *bank) rerouted(from time.Time) *framework.Entity[wallet] {
	c := b.paying(nil)
	framework.Reroute(c, "in", "pay", from, inEurope)
	return c
}

func (b *bank) payAll(n int) {
	for _, key := range walletKeys {
		b.send(key, "pay", n)
	}
}

func (b *bank) expectRouted(home, europe string) {
	b.t.Helper()
	b.expect(home, walletKeys...)
	b.expect(europe, strings.Fields("eu-"+strings.Join(walletKeys, " eu-"))...)
}

func TestWalletsRejectOtherStreams(t *testing.T) {
	withBank(t, func(b *bank) {
		b.payAll(1)
		old := b.up(b.paying(nil))
		several := b.wallets()
		framework.OnEach(several, "in", "pay", func(key string, _ moved) []string { return []string{key, "fees"} }, b.move)
		oneKey := b.paying(func(key string, _ moved) string { return strings.ReplaceAll(key, "c", "eu-c") })
		for _, changed := range []framework.Component{b.paying(inEurope), several, oneKey} {
			i := b.up(changed)
			b.payAll(2)
			b.expectFailure(i, "Reroute")
		}
		b.expectRouted("1 2 2 2", "")
		old.stop()
		b.expectFailure(b.run(b.paying(inEurope), old.disk), "Reroute")
	})
}

func TestWalletsAcceptHarmlessChangesOfStreams(t *testing.T) {
	for name, prepare := range map[string]func(*bank){
		"failed": func(b *bank) {
			b.send("", "pay", 1)
			b.up(b.paying(nil)).stop()
		},
		"skipped": func(b *bank) {
			b.payAll(1)
			b.up(b.paying(func(string, moved) string { return "" })).stop()
		},
		"expired": func(b *bank) {
			b.send("a", "pay", 1)
			b.up(b.paying(nil)).stop()
			_, err := b.admin.DeleteRecords(b.t.Context(), kadm.Offsets{"in": {0: {Topic: "in", At: 1}}})
			succeed(b.t, err)
		},
		"recreated": func(b *bank) {
			b.payAll(1)
			b.up(b.paying(nil)).stop()
			b.deleteTopic("in")
			succeed(b.t, b.log.CreateTopics(b.t.Context(), client.Topic{Name: "in", Partitions: 1}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBank(t, func(b *bank) {
				prepare(b)
				b.send("z", "pay", 5)
				b.up(b.paying(inEurope))
				b.expect("5", "eu-z")
			})
		})
	}
}

func TestWalletsRestartWithStreamsFromAClock(t *testing.T) {
	withBank(t, func(b *bank) {
		c := b.paying(func(string, moved) string { return fmt.Sprint(time.Now().Unix()) })
		b.payAll(1)
		b.up(c).stop()
		if logged := b.up(c).logged.String(); !strings.Contains(logged, "not repeatable") {
			t.Errorf("logged %s", logged)
		}
		b.payAll(1)
		time.Sleep(5 * time.Second)
		b.expectFailure(b.up(b.paying(nil)), "Reroute")
		for _, i := range b.started {
			i.stop()
		}
		from := time.Now().Add(20 * time.Second).Truncate(time.Second)
		framework.Reroute(c, "in", "pay", from, inEurope)
		b.up(c)
		time.Sleep(time.Until(from))
		b.payAll(2)
		b.expectRouted("", "2")
	})
}

func TestWalletsRerouteInARollingDeployment(t *testing.T) {
	withBank(t, func(b *bank) {
		b.payAll(1)
		old := b.up(b.paying(nil))
		b.expectFailure(b.up(b.rerouted(time.Now().Round(0))), "too late")
		from := time.Now().Add(20 * time.Second).Truncate(time.Second)
		b.up(b.rerouted(from))
		b.payAll(2)
		old.stop()
		time.Sleep(time.Until(from))
		b.payAll(3)
		b.expectRouted("1 2", "3")
		b.expectFailure(b.run(b.paying(nil), old.disk), "with that Reroute")
		b.loseCheckpoints()
		b.up(b.rerouted(from))
		b.expectRouted("1 2", "3")
	})
}

func TestWalletsRerouteAfterARollback(t *testing.T) {
	withBank(t, func(b *bank) {
		b.up(b.paying(nil))
		from := time.Now().Add(20 * time.Second).Truncate(time.Second)
		b.up(b.rerouted(from)).stop()
		time.Sleep(time.Until(from))
		b.payAll(1)
		b.expectRouted("1", "")
		b.expectFailure(b.up(b.rerouted(from)), "still ran")
	})
}

func TestWalletsRerouteInAStalledDeployment(t *testing.T) {
	withBank(t, func(b *bank) {
		old := b.up(b.paying(nil))
		from := time.Now().Add(20 * time.Second).Truncate(time.Second)
		young := b.up(b.rerouted(from))
		time.Sleep(time.Until(from))
		b.payAll(1)
		time.Sleep(5 * time.Second)
		if old.failure.Load() != nil {
			b.expectFailure(old, "with that Reroute")
			b.expectRouted("", "1")
		} else {
			b.expectFailure(young, "still ran")
			b.expectRouted("1", "")
		}
	})
}

// The other stream has passed the inputs, so they would be lost there.
func TestWalletsKeepTheStreamsOfParkedInputs(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("A", "pay", unlucky, 5)
		for range 30 {
			b.payAll(1)
		}
		i := b.up(b.paying(nil))
		time.Sleep(time.Minute)
		i.stop()
		b.cured.Store(true)
		lower := b.paying(func(key string, _ moved) string { return strings.ToLower(key) })
		b.expectFailure(b.up(lower), "offset 0 ")
		b.expectFailure(b.run(lower, i.disk), "offset 0 ")
		b.up(b.paying(nil))
		b.expect("13 5", "A")
	})
}

func TestWalletsRejectAnEditedReroute(t *testing.T) {
	withBank(t, func(b *bank) {
		b.payAll(1)
		b.up(b.paying(nil))
		from := time.Now().Add(time.Minute).Truncate(time.Second)
		b.up(b.rerouted(from))
		edited := b.paying(nil)
		framework.Reroute(edited, "in", "pay", from, func(key string, _ moved) string { return "us-" + key })
		b.expectFailure(b.up(edited), "a later time")
		time.Sleep(time.Until(from))
		b.expectFailure(b.up(edited), "a later time")
	})
}

func TestWalletsRerouteRecordsThatTheOldFunctionRejects(t *testing.T) {
	withBank(t, func(b *bank) {
		c := b.paying(nil)
		framework.Reroute(c, "in", "pay", time.Unix(1, 0).In(time.FixedZone("", 3600)), func(string, moved) []string { return walletKeys })
		b.send("", "pay", 1)
		b.up(c).stop()
		b.up(c)
		b.expectRouted("1", "")
	})
}
