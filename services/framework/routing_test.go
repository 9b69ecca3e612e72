package framework_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/tests/testcluster"
)

func prefixed(prefix string) func(string, moved) string {
	return func(key string, _ moved) string { return prefix + key }
}

func (b *bank) paying(stream func(string, moved) string) *framework.Entity[wallet] {
	c := b.wallets()
	framework.On(c, "in", "pay", stream, b.move)
	c.StartAt("in", "pay", time.Time{})
	return c
}

// choosing returns wallets that choose their streams in one of several ways.
func (b *bank) choosing(way string) *framework.Entity[wallet] {
	c := framework.NewEntity[wallet]("wallets")
	framework.Event(c, "moved", func(s *wallet, e moved) { s.Balance += e.N })
	var stream func(string, moved) string
	switch way {
	case "key":
	case "member":
		c.RouteByMember("N", "in")
	case "fixed":
		c.RouteTo("all", "in")
	case "each":
		type mayMove struct {
			N int `json:",omitempty"`
		}
		framework.OnEach(c, "in", "pay", func(key string, _ mayMove) []string { return []string{"each-" + key, "fees"} },
			func(d *framework.Decider, s wallet, e mayMove) error { return b.move(d, s, moved(e)) })
		c.StartAt("in", "pay", time.Time{})
		return c
	case "unstable":
		var calls atomic.Int64
		stream = func(string, moved) string { return fmt.Sprint("unstable-", calls.Add(1)%7) }
	default:
		stream = prefixed(way)
	}
	framework.On(c, "in", "pay", stream, b.move)
	c.StartAt("in", "pay", time.Time{})
	return c
}

// streamsByAmount also checks that each stream has its amounts in ascending order, and that ids are unique.
func (b *bank) streamsByAmount() map[int][]string {
	time.Sleep(10 * time.Second)
	end, err := b.log.EndOffsets(b.t.Context(), "wallets")
	succeed(b.t, err)
	streams, last, ids := map[int][]string{}, map[string]int{}, map[string]bool{}
	succeed(b.t, b.log.Replay(b.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		n, key := 0, string(r.Key)
		if _, err := fmt.Sscanf(string(r.Value), `{"N":%d}`, &n); err != nil || n <= last[key] {
			return fmt.Errorf("%s has %s after %d", key, r.Value, last[key])
		}
		id, _ := r.Header(event.HeaderID)
		if ids[string(id)] {
			return fmt.Errorf("two events have the id %s", id)
		}
		ids[string(id)] = true
		streams[n], last[key] = append(streams[n], key), n
		slices.Sort(streams[n])
		return nil
	}}))
	return streams
}

func TestWalletsChangeStreamsUnderFaults(t *testing.T) {
	const payments = 200
	for _, change := range [][3]string{ // The last element starts the name of the last payment's stream.
		{"us-", "eu-", "eu-a"},
		{"key", "eu-", "eu-a"},
		{"eu-", "key", "a"},
		{"eu-", "each", "each-a"},
		{"each", "member", "200"},
		{"member", "fixed", "all"},
		{"fixed", "key", "a"},
		{"unstable", "unstable", "unstable"},
	} {
		t.Run(change[0]+" to "+change[1], func(t *testing.T) {
			withBank(t, func(b *bank) {
				old := b.up(b.choosing(change[0]))
				var wait sync.WaitGroup
				wait.Go(func() {
					for n := 1; n <= payments; n++ { // The unlucky one stays parked until the end.
						b.send(walletKeys[n%len(walletKeys)], "pay", n)
						time.Sleep(230 * time.Millisecond)
					}
				})
				time.Sleep(5500 * time.Millisecond)
				b.up(b.choosing(change[1])).kill()
				b.up(b.choosing(change[1]))
				old.kill()
				wait.Wait()
				b.cured.Store(true)
				b.up(b.choosing(change[1]))
				got := b.streamsByAmount()
				for n := 1; n <= payments; n++ {
					isPair := slices.Equal(got[n], []string{"each-" + walletKeys[n%len(walletKeys)], "fees"})
					if !isPair && (len(got[n]) != 1 || got[n][0] == "fees" || strings.HasPrefix(got[n][0], "each-")) {
						b.t.Fatalf("payment %d went to %v", n, got[n])
					}
				}
				if !strings.HasPrefix(got[payments][0], change[2]) {
					b.t.Errorf("the last payment went to %v", got[payments])
				}
				b.loseCheckpoints()
				b.up(b.choosing("third-"))
				if again := b.streamsByAmount(); !maps.EqualFunc(got, again, slices.Equal) {
					b.t.Errorf("reading the inputs again has changed %v to %v", got, again)
				}
			})
		})
	}
}

func TestWalletsStoreNoRoutesForRules(t *testing.T) {
	for way, stream := range map[string]string{"key": "a", "member": "5", "fixed": "all"} {
		withBank(t, func(b *bank) {
			b.up(b.choosing(way))
			b.up(b.choosing(way))
			b.send("a", "pay", 5)
			b.expect("5", stream)
			if end, err := b.log.EndOffsets(b.t.Context(), "wallets-input-routes"); end.Events() != 1 {
				b.t.Errorf("%s: the topic ends at %v (%v)", way, end, err)
			}
		})
	}
}

func TestWalletsFollowTheNewFunction(t *testing.T) {
	for name, prepare := range map[string]func(*bank){
		"the old rule has failed": func(b *bank) {
			b.send("", "pay", 5)
			b.up(b.paying(nil)).stop()
		},
		"the old function has skipped it": func(b *bank) {
			b.send("", "pay", 5)
			b.up(b.paying(prefixed("")))
			b.loseCheckpoints()
		},
		"no instance has read it": func(b *bank) {
			b.up(b.paying(prefixed("us-"))).stop()
			b.send("", "pay", 5)
		},
		"the input was recreated": func(b *bank) {
			b.send("", "pay", 1)
			b.up(b.paying(prefixed("us-"))).stop()
			b.deleteTopic("in")
			succeed(b.t, b.log.CreateTopics(b.t.Context(), client.Topic{Name: "in", Partitions: 1}))
			b.send("", "pay", 5)
		},
		"the service starts over": func(b *bank) {
			b.send("", "pay", 5)
			b.up(b.paying(prefixed("us-"))).stop()
			b.deleteTopic("wallets")
			b.deleteTopic("wallets-checkpoints") // Otherwise the service takes the deletion for a mistake.
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBank(t, func(b *bank) {
				prepare(b)
				b.up(b.paying(prefixed("eu-")))
				b.expect("5", "eu-")
			})
		})
	}
}

// The other stream has passed the inputs, so they would be lost there.
func TestWalletsKeepTheStreamsOfParkedInputs(t *testing.T) {
	for _, keepsDisk := range []bool{false, true} {
		withBank(t, func(b *bank) {
			b.send("A", "pay", unlucky, 5)
			b.send("a", "pay", 1)
			i := b.up(b.paying(prefixed("")))
			if i.stop(); !keepsDisk {
				i.disk = vfs.NewMem()
			}
			b.cured.Store(true)
			b.run(b.paying(func(key string, _ moved) string { return strings.ToLower(key) }), i.disk)
			b.send("A", "pay", 2)
			b.expect("13 5", "A")
			b.expect("1 2", "a")
		})
	}
}

func TestWalletsKeepTheStreamOfAnInputBehindAFailedOne(t *testing.T) {
	withBank(t, func(b *bank) {
		failing := func(stream string) framework.Component {
			return b.paying(func(key string, e moved) string {
				if e.N == unlucky && !b.cured.Load() {
					panic("unlucky")
				}
				return map[string]string{"a": stream, "b": "old"}[key]
			})
		}
		b.send("a", "pay", unlucky, 5)
		i := b.up(failing("old"))
		i.stop()
		i = b.run(failing("new"), i.disk)
		b.send("b", "pay", 1)
		b.expect("1", "old")
		i.stop()
		b.cured.Store(true)
		b.run(failing("new"), i.disk)
		b.expect("1 5", "old")
		b.expect("13", "new")
	})
}

// Without its routes, a service is where an upgrade leaves it.
func TestWalletsKeepTheStreamsOfInputsWithoutRoutes(t *testing.T) {
	for _, change := range [][2]string{{"us-", "eu-"}, {"us-", "key"}, {"key", "each"}, {"each", "fixed"}} {
		withBank(t, func(b *bank) {
			b.send("a", "pay", 1, 2)
			b.up(b.choosing(change[0]))
			before := b.streamsByAmount()
			b.loseCheckpoints()
			b.deleteTopic("wallets-input-routes")
			b.send("a", "pay", 3)
			b.up(b.choosing(change[1]))
			before[3] = b.streamsByAmount()[3]
			b.loseCheckpoints()
			b.up(b.choosing(change[0]))
			if got := b.streamsByAmount(); !maps.EqualFunc(got, before, slices.Equal) {
				b.t.Errorf("%v: got %v, want %v", change, got, before)
			}
		})
	}
}

func TestWalletsRefuseOtherStreamsBeforeTheyHaveRoutes(t *testing.T) {
	withBank(t, func(b *bank) {
		b.blocksHTTP.Store(true)
		b.send("a", "pay", 1)
		b.up(b.choosing("us-"))
		b.streamsByAmount()
		b.blocksHTTP.Store(false)
		i := b.up(b.choosing("eu-"))
		if err := i.failure.Swap(nil); err == nil || !strings.Contains((*err).Error(), "previous choice first") {
			b.t.Errorf("the instance has logged:\n%s", i.logged.String())
		}
	})
}

func TestWalletsRouteParkedInputsAgainWithoutTheirRoutes(t *testing.T) {
	for decided, stream := range map[bool]string{false: "eu-", true: "us-"} {
		withBank(t, func(b *bank) {
			for _, key := range walletKeys {
				b.send(key, "pay", unlucky)
			}
			i := b.up(b.choosing("us-"))
			i.stop()
			if b.cured.Store(true); decided {
				b.up(b.choosing("us-"))
			}
			b.loseCheckpoints()
			b.deleteTopic("wallets-input-routes")
			b.run(b.choosing("eu-"), i.disk)
			b.up(b.choosing("eu-"))
			got := b.streamsByAmount()[unlucky]
			if len(got) != len(walletKeys) || slices.ContainsFunc(got, func(s string) bool { return !strings.HasPrefix(s, stream) }) {
				b.t.Errorf("got %v, want one of %s for each key", got, stream)
			}
		})
	}
}

func TestWalletsTellApartRecordsWithOneID(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "pay", 1)
		i := b.up(b.choosing("member"))
		b.loseCheckpoints()
		b.sent--
		b.send("a", "pay", 2)
		b.run(b.choosing("member"), i.disk)
		b.expect("2", "2")
	})
}

func TestWalletsChangeStreamsWithoutRoutes(t *testing.T) {
	const payments = 200
	withBank(t, func(b *bank) {
		b.blocksHTTP.Store(true)
		b.cured.Store(true)
		old := b.up(b.choosing("us-"))
		b.up(b.choosing("eu-"))
		for n := 1; n <= payments; n++ {
			b.send(walletKeys[n%len(walletKeys)], "pay", n)
			if time.Sleep(130 * time.Millisecond); n == payments/2 {
				old.kill()
			}
		}
		got := b.streamsByAmount()
		for n := 1; n <= payments; n++ {
			if len(got[n]) != 1 {
				b.t.Errorf("payment %d went to %v", n, got[n])
			}
		}
	})
}

// One owner of an earlier release has stopped before the other, and left the second payment of each key.
func TestWalletsChangeStreamsAtUnevenCheckpoints(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "pay", 1)
		b.send("all", "pay", 1)
		b.skipsStreamCheck = true
		b.up(b.choosing("fixed"))
		b.loseCheckpoints()
		b.deleteTopic("wallets-input-routes")
		for _, key := range walletKeys {
			b.send(key, "pay", 2)
		}
		b.writeOldCheckpoints(map[string]int{"all": 2})
		b.up(b.choosing("key"))
		b.expect("2", walletKeys...)
	})
}

func TestWalletsNeedNoChoiceForAnInputWithStreams(t *testing.T) {
	for way, stream := range map[string]string{"us-": "us-", "fixed": "all"} {
		withBank(t, func(b *bank) {
			b.send("", "pay", unlucky, 5) // The next release fails on records without a key.
			b.up(b.choosing(way)).stop()
			b.cured.Store(true)
			b.up(b.choosing("key"))
			b.expect("13 5", stream)
		})
	}
}

func TestWalletsKeepAnInputWithoutItsMember(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "pay", "null")
		b.up(b.choosing("member")).stop()
		b.send("a", "pay", "null")
		b.up(b.choosing("each"))
		b.expect("0 0", "each-a", "fees")
	})
}

func TestWalletsStartWithoutHTTP(t *testing.T) {
	withBank(t, func(b *bank) {
		b.blocksHTTP.Store(true)
		i := b.up(b.choosing("us-"))
		b.send("a", "pay", 1)
		if got, logged := b.streamsByAmount(), i.logged.String(); len(got[1]) != 1 || !strings.Contains(logged, "give --http") {
			b.t.Fatalf("got %v, and the log:\n%s", got, logged)
		}
		b.blocksHTTP.Store(false)
		b.up(b.choosing("us-")).stop()
		b.send("a", "pay", 2) // The first instance stores routes from here on.
		b.expect("1 2", "us-a")
		b.loseCheckpoints()
		b.blocksHTTP.Store(true)
		b.up(b.choosing("eu-"))
		time.Sleep(time.Minute)
		b.blocksHTTP.Store(false)
		b.send("a", "pay", 3)
		b.expect("3", "eu-a")
	})
}

func TestWalletsWaitForDeletedRoutes(t *testing.T) {
	withBank(t, func(b *bank) {
		b.send("a", "pay", 1)
		i := b.up(b.choosing("us-"))
		b.deleteTopic("wallets-input-routes")
		b.send("a", "pay", 2)
		b.expect("1", "us-a")
		if err := i.Ready(); !strings.Contains(fmt.Sprint(err), "was deleted") {
			b.t.Fatalf("got %v", err)
		}
		succeed(b.t, b.log.CreateTopics(b.t.Context(), client.EventStoreTopic("wallets-input-routes", 1)))
		b.expect("1 2", "us-a")
	})
}

func TestWalletsWithoutRoutesSurviveAKillBeforeTheFirstCheckpoint(t *testing.T) {
	withBank(t, func(b *bank) {
		b.blocksHTTP.Store(true)
		b.send("a", "pay", 1)
		i := b.run(b.choosing("us-"), vfs.NewMem())
		for range 6000 {
			if end, err := b.log.EndOffsets(b.t.Context(), "wallets"); err == nil && end.Events() > 0 {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		i.kill()
		b.up(b.choosing("us-"))
		b.send("a", "pay", 2)
		if got := b.streamsByAmount(); len(got[1]) != 1 || len(got[2]) != 1 {
			b.t.Errorf("got %v", got)
		}
	})
}

func TestWalletsAreNotReadyAfterLosingHTTP(t *testing.T) {
	withBank(t, func(b *bank) {
		i := b.up(b.choosing("key"))
		b.blocksHTTP.Store(true)
		time.Sleep(2 * time.Minute) // The idle connection closes.
		b.send("a", "pay", 1)
		time.Sleep(20 * time.Second)
		for range 6 {
			if status := i.Status(b.t.Context()); i.Ready() == nil || status.OwnedPartitions > 0 || !strings.Contains(status.Detail, "--http") {
				b.t.Fatalf("the status is %+v", status)
			}
			time.Sleep(time.Second)
		}
		b.blocksHTTP.Store(false)
		b.expect("1", "a")
	})
}

func TestRoutesWithoutPermissions(t *testing.T) {
	asService, allow := startSecuredLog(t)
	on := func(topics ...string) *kadm.ACLBuilder {
		return kadm.NewACLs().Topics(topics...).Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)
	}
	runUntil := func(pattern string) {
		log, err := client.New(asService)
		succeed(t, err)
		defer log.Close()
		c, logged := new(bank).choosing("us-"), new(logBuffer)
		service := framework.New(c.Definition(), framework.Config{
			Client: log, Topics: c.Topics(), Address: "127.0.0.1:0", State: state.Config{FS: vfs.NewMem(), Dir: "wallets"},
			Logger: slog.New(slog.NewTextHandler(logged, nil)),
		})
		var wait sync.WaitGroup
		defer wait.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		wait.Go(func() { _ = service.Run(ctx) }) // The log shows how far it got.
		testcluster.Eventually(t, pattern, func(context.Context) error {
			if !regexp.MustCompile(pattern).MatchString(logged.String()) {
				return fmt.Errorf("logged %s", logged)
			}
			return nil
		})
	}
	allow(on("in", "wallets", "wallets-checkpoints").Allow("User:service").AllowHosts())
	runUntil(`(?s)not stored.*on topic wallets-input-routes.*caught up`)
	allow(on("wallets-input-routes").Allow("User:service").AllowHosts())
	runUntil(`caught up`)
	allow(on("wallets-input-routes").Deny("User:service").DenyHosts())
	runUntil(`is waiting.*on topic wallets-input-routes`)
}

func TestWalletsRejectRulesThatCannotWork(t *testing.T) {
	on := func(c *framework.Entity[wallet]) { framework.On(c, "in", "pay", nil, new(bank).move) }
	for want, declare := range map[string]func(*framework.Entity[wallet]){
		"no top-level member": func(c *framework.Entity[wallet]) { c.RouteByMember("payer", "in"); on(c) },
		"cannot use the name": func(c *framework.Entity[wallet]) { c.RouteByMember("payer.id", "in") },
		"before its first On": func(c *framework.Entity[wallet]) { on(c); c.RouteTo("all", "in") },
		"no reaction":         func(c *framework.Entity[wallet]) { c.RouteTo("all", "inn"); on(c); c.Definition() },
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %s", got)
				}
			}()
			declare(framework.NewEntity[wallet]("wallets"))
		})
	}
}
