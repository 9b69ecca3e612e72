package backup_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/server"
)

// Each node in turn is down, so that all upload, also right after an erasure has rewritten the last entries.
func TestAnotherNodeContinuesTheChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 3)
		time.Sleep(lossLimit)
		chains := len(c.chains()) // Nodes that start together may each begin one.
		for node := 1; node <= 3; node++ {
			c.append("person", fmt.Sprint("secret", node))
			time.Sleep(lossLimit)
			c.store.down.Store(true)
			c.erase("person", int64(node))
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
		restored := c.restore(time.Time{})
		restored.want("s", "1 2 3")
		restored.want("person", "")
	})
}

// health returns the first node's view of the cluster.
func (c *cluster) health() string {
	c.t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.Pipes.Host("client").Dial(ctx, address)
	}}
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+c.HTTP(1)+"/v1/cluster/health", http.NoBody)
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
