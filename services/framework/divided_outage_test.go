package framework_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
)

// A replayOutage is a connection on which some replays fail, as those of old streams do while the tier is down.
type replayOutage struct {
	net.Conn

	match   string
	isFinal bool // The client does not retry the failure.
	isOver  *atomic.Bool
}

func (c replayOutage) Write(request []byte) (int, error) {
	if route := []byte("/replay?"); !c.isOver.Load() && bytes.Contains(request, route) && bytes.Contains(request, []byte(c.match)) {
		if !c.isFinal {
			return 0, net.ErrClosed
		}
		request = bytes.Replace(request, route, []byte("/absent?"), 1)
	}
	return c.Conn.Write(request)
}

func TestDividedInstanceOutlivesFailingReplays(t *testing.T) {
	for isFinal, streams := range map[bool]int{true: 2, false: 520} { // An instance works on 512 streams at once.
		t.Run(fmt.Sprint("final=", isFinal), func(t *testing.T) {
			withBank(t, func(b *bank) { b.failReplays(isFinal, streams) })
		})
	}
}

func (b *bank) failReplays(isFinal bool, streams int) {
	var isOver atomic.Bool
	b.wrapHTTP = func(conn net.Conn) net.Conn { return replayOutage{conn, "cold", isFinal, &isOver} }
	c := divided(b.wallets())
	i := b.spread(c, 3)[0]
	move := func(stream string, patience time.Duration) error {
		ctx, cancel := context.WithTimeout(b.t.Context(), patience)
		defer cancel()
		in, _ := c.NewCommand("move", stream, "", []byte(`{"N":1}`))
		_, err := i.Command(ctx, in)
		return err
	}
	var cold []string
	for n, held := 0, i.Status(b.t.Context()).Held; len(cold) < streams; n++ {
		if stream := fmt.Sprint("cold-", n); !strings.Contains(held, fmt.Sprint(client.PartitionOf(stream, 6))) {
			cold = append(cold, stream)
		}
	}
	var wait sync.WaitGroup
	defer wait.Wait()
	for _, stream := range cold {
		wait.Go(func() { _ = move(stream, time.Second) })
	}
	wait.Wait()
	wait.Go(func() {
		if err := move(cold[0], time.Minute); err != nil {
			b.t.Errorf("a command that outlasts the outage: %v", err)
		}
	})
	b.within(10*time.Second, "the status names the outage", func() bool {
		succeed(b.t, move("other", 7*time.Second))
		return strings.Contains(i.Status(b.t.Context()).Detail, "cannot be replayed")
	})
	time.Sleep(2 * time.Second)
	isOver.Store(true)
	b.expect("1", cold[0])
}

func TestDividedStatusKeepsItsDetailBesideOthers(t *testing.T) {
	withBank(t, func(b *bank) {
		c := divided(b.wallets())
		b.up(c).stop()
		_, err := b.log.Stream("wallets", "a").Append(b.t.Context(), client.ExpectAny, client.Event{ID: "1", Type: "odd", Source: "/services/wallets", Time: time.Now()})
		succeed(b.t, err)
		b.wrapHTTP = func(conn net.Conn) net.Conn { return replayOutage{conn, "", true, new(atomic.Bool)} }
		i := b.run(c, vfs.NewMem())
		b.within(10*time.Second, "the status has both details", func() bool {
			detail := i.Status(b.t.Context()).Detail
			return strings.Contains(detail, "parked") && strings.Contains(detail, "holds all partitions")
		})
	})
}
