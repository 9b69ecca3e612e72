package backup_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/tier"
)

// Each node in turn is down, so that all upload, also right after an erasure has rewritten the last entries.
func TestAnotherNodeContinuesTheChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 3)
		time.Sleep(lossLimit)
		chains := len(c.chains()) // Nodes that start together may each begin one.
		for node := 1; node <= 3; node++ {
			c.append(fmt.Sprint("person", node), fmt.Sprint("secret", node))
			time.Sleep(lossLimit)
			c.store.down.Store(true)
			c.erase(fmt.Sprint("person", node), 1)
			c.store.down.Store(false)
			c.Kill(node)
			c.append("s", fmt.Sprint(node))
			time.Sleep(lossLimit)
			c.StartAll()
		}
		if got := c.chains(); len(got) != chains {
			t.Errorf("%d chains became %v", chains, got)
		}
		c.StopAll()
		c.restore(time.Time{}).want("s", "1 2 3")
		c.wantErased(time.Time{}, "secret")
	})
}

// All links become slow, so the turn must also rest for a while.
func TestSlowUploaderGivesWay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &cluster{t: t, store: &brokenStore{Store: blob.Directory(t.TempDir())}}
		var uploaders atomic.Uint32 // a bit for each node
		c.connect(3, c.backUp, func(config *server.Config) {
			own := &brokenStore{Store: c.store}
			own.beforePut.Store(new(func(string, int) (time.Duration, error) {
				uploaders.Or(1 << config.Node)
				return 0, nil
			}))
			config.Backup.Store = own
		})
		c.check(c.client.CreateTopics(t.Context(), client.EventStoreTopic("events", 2)))
		var ids []string
		write := func() uint32 {
			for range 12 {
				ids = append(ids, fmt.Sprint(len(ids)))
				c.append("s", ids[len(ids)-1])
				time.Sleep(4 * time.Second)
			}
			return uploaders.Swap(0)
		}
		write()
		before := write()
		c.Pipes.SetLatency(40 * time.Millisecond)
		if during, after := write(), write(); during&^before == 0 || bits.OnesCount32(after) != 1 {
			t.Errorf("the uploaders were %04b, then %04b, and then %04b", before, during, after)
		}
		var later uint32
		for range 6 {
			later |= write()
		}
		if bits.OnesCount32(later) < 2 {
			t.Errorf("the slow node %04b has kept the turn", later)
		}
		time.Sleep(lossLimit)
		c.restore(time.Time{}).want("s", strings.Join(ids, " "))
	})
}

// Two nodes that start without the third cannot tell whose clock is wrong.
func TestDisputedClockDatesNoPointAhead(t *testing.T) {
	for _, skew := range []time.Duration{9600 * time.Hour, -9600 * time.Hour} {
		bubble.Test(t, func(t *testing.T) {
			var wrong atomic.Int64
			c := start(t, 3, func(config *server.Config) {
				if config.Node == 1 {
					config.Clock = func() time.Time { return time.Now().Add(time.Duration(wrong.Load())) }
				}
			})
			c.append("s", "1")
			time.Sleep(lossLimit)
			c.StopAll()
			wrong.Store(int64(skew))
			c.Start(1)
			c.Start(2)
			c.append("s", "2")
			time.Sleep(lossLimit)
			c.restore(time.Time{}).want("s", "1 2")
			c.Start(3)
			time.Sleep(lossLimit)
			c.append("s", "3")
			time.Sleep(lossLimit)
			newest, err := backup.Open(t.Context(), c.store, time.Time{})
			if c.check(err); time.Since(newest.Time).Abs() > lossLimit {
				t.Errorf("with a skew of %v, the newest point at %v is dated %v", skew, time.Now(), newest.Time)
			}
		})
	}
}

func TestLocationWithinATierIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, outer := &cluster{t: t}, t.TempDir()
		_, err := tier.Claim(t.Context(), blob.Directory(outer), "other")
		c.check(err)
		c.connect(1, func(config *server.Config) { config.Backup.Location = outer + "/inner" })
		time.Sleep(lossLimit)
		if health := c.health(); !strings.Contains(health, "within a cluster's tier") {
			t.Error(health)
		}
	})
}

// health returns the first node's view of the cluster.
func (c *cluster) health() string { return c.get("/v1/cluster/health") }

func (c *cluster) get(path string) string {
	c.t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.Pipes.Host("client").Dial(ctx, address)
	}}
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+c.HTTP(1)+path, http.NoBody)
	c.check(err)
	response, err := transport.RoundTrip(request)
	c.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	c.check(err)
	return string(body)
}

func TestOutageIsReportedAndMadeUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1)
		time.Sleep(lossLimit)
		c.store.down.Store(true)
		c.append("s", "1")
		time.Sleep(10 * time.Minute)
		c.append("s", "2")
		if health := c.health(); !strings.Contains(health, "degraded") || !strings.Contains(health, "the bucket is down") {
			t.Errorf("during the outage: %s", health)
		}
		c.store.down.Store(false)
		time.Sleep(lossLimit)
		if health := c.health(); !strings.Contains(health, "healthy") {
			t.Errorf("after the outage: %s", health)
		}
		c.restore(time.Time{}).want("s", "1 2")
	})
}

func TestIdleClusterAddsNoPoints(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1)
		time.Sleep(time.Minute)
		before := c.chains()
		time.Sleep(10 * time.Minute)
		if after := c.chains(); len(after) != 1 || len(after[0].Points) != len(before[0].Points) || !strings.Contains(c.health(), "healthy") {
			t.Errorf("%v became %v: %s", before, after, c.health())
		}
	})
}

func TestChainsAreRenewedAndExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const retention = 5 * time.Minute
		c := start(t, 1, func(config *server.Config) { config.Backup.Retention = retention })
		var ids []string
		for minute := range 20 {
			ids = append(ids, fmt.Sprint(minute))
			c.append("s", ids[minute])
			time.Sleep(time.Minute)
		}
		if chains := c.chains(); len(chains) > 3 || time.Since(chains[0].Points[0]) > 2*retention+time.Minute {
			t.Errorf("at %v, the chains are %v", time.Now(), chains)
		}
		c.restore(time.Now().Add(lossLimit-retention)).want("s", strings.Join(ids[:16], " "))
	})
}

// An operator deletes a damaged chain while the node adds to it.
func TestDeletedChainIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1)
		c.append("s", "1")
		time.Sleep(lossLimit)
		for _, key := range c.keys("") {
			c.check(c.store.Delete(t.Context(), key))
		}
		c.append("s", "2")
		time.Sleep(lossLimit)
		c.restore(time.Time{}).want("s", "1 2")
	})
}

func TestChainDeletedBeforeItsFirstPointIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1, shortRetention)
		c.append("s", "1")
		time.Sleep(time.Minute)
		c.store.beforePut.Store(new(func(key string, _ int) (time.Duration, error) {
			if strings.HasSuffix(key, ".state") {
				return 30 * time.Second, nil
			}
			return 0, nil
		}))
		for len(c.chains()) < 2 {
			time.Sleep(10 * time.Second)
		}
		unfinished := c.chains()[1]
		if len(unfinished.Points) > 0 || unfinished.Expired {
			t.Fatalf("the new chain is %+v", unfinished)
		}
		c.deleteChain(unfinished.Name)
		time.Sleep(3 * time.Minute)
		c.append("s", "2")
		time.Sleep(lossLimit)
		c.restore(time.Time{}).want("s", "1 2")
	})
}

func TestSlowRenewalDoesNotExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1, shortRetention)
		c.append("s", "1")
		time.Sleep(time.Minute)
		c.store.beforePut.Store(new(func(key string, _ int) (time.Duration, error) {
			if strings.Contains(key, "shard-001/000000000001-") {
				return 6 * time.Minute, nil
			}
			return 0, nil
		}))
		for range 20 {
			time.Sleep(time.Minute)
			_, err := backup.Open(t.Context(), c.store, time.Time{})
			c.check(err)
		}
	})
}

func TestOneFailureDoesNotRestartTheFirstUpload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 3)
		var puts atomic.Int64
		c.store.beforePut.Store(new(func(string, int) (time.Duration, error) {
			if puts.Add(1) == 5 {
				return 0, errors.New("slow down")
			}
			return 5 * time.Second, nil
		}))
		time.Sleep(3 * time.Minute)
		if chains := c.chains(); len(chains) != 1 || len(chains[0].Points) == 0 {
			t.Errorf("the chains are %v", chains)
		}
	})
}

// Each erasure removes records before they are uploaded, so that every point needs a new snapshot.
func TestSteadyErasuresDoNotStopThePoints(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1)
		time.Sleep(lossLimit)
		c.store.beforePut.Store(new(func(key string, _ int) (time.Duration, error) {
			if strings.HasSuffix(key, ".state") {
				return 24 * time.Second, nil
			}
			return 100 * time.Millisecond, nil
		}))
		for i := range 100 {
			c.append(fmt.Sprint("person", i), fmt.Sprint("secret", i))
			_, err := c.client.Stream("events", fmt.Sprint("person", i)).Erase(t.Context(), client.ExpectAny, 1)
			c.check(err)
			time.Sleep(2 * time.Second)
		}
		newest, err := backup.Open(t.Context(), c.store, time.Time{})
		if c.check(err); time.Since(newest.Time) > 90*time.Second {
			t.Errorf("the newest point is %v old", time.Since(newest.Time))
		}
		c.wantErased(time.Time{}, "secret1\"")
	})
}

// A single node has no other clock to correct its own.
func TestPointsKeepTheirOrderWhenTheClockJumps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		c := start(t, 1, func(config *server.Config) {
			config.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		})
		ahead.Store(int64(24 * time.Hour))
		c.append("person", "secret")
		time.Sleep(lossLimit)
		at := time.Now().Add(24 * time.Hour)
		ahead.Store(0)
		c.Stop(1)
		c.StartAll()
		c.append("s", "1")
		c.erase("person", 1)
		time.Sleep(lossLimit)
		if health := c.health(); !strings.Contains(health, "a wrong clock") {
			t.Errorf("the health is %s", health)
		}
		c.restore(time.Time{}).want("s", "1")
		c.wantErased(at.Add(-15*time.Second), "secret")
	})
}

func TestNodeWithoutBackupIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &cluster{t: t, store: &brokenStore{Store: blob.Directory(t.TempDir())}}
		c.connect(3, func(config *server.Config) {
			if config.Node != 2 {
				c.backUp(config)
			}
		})
		time.Sleep(lossLimit)
		if health := c.health(); !strings.Contains(health, "Node 2 could not take the backup over") {
			t.Errorf("the health is %s", health)
		}
	})
}
