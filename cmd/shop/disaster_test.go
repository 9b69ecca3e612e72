package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/tests/testbucket"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

const (
	// maxLoss is what a continuous backup promises.
	maxLoss = 30 * time.Second
	// writesAround is how many writes of each kind the test wants on either side of a point.
	writesAround = 30
)

// A disaster is a shop under load whose cluster backs up to S3.
type disaster struct {
	*testShop
	location  string
	store     blob.Store
	load      *load
	customers *testshop.Customers
}

// A busy cluster is lost with all its disks. The restore has exactly what its point promises, and the
// shop carries on.
func TestDisaster(t *testing.T) {
	bucket := testbucket.NewSeaweedFS(t)
	d := &disaster{testShop: newShop(t, 3), location: bucket.URL("stela"), load: &load{t: t}}
	d.customers = &testshop.Customers{Gateways: []string{d.base}, CancelAt: []string{d.base}}
	var err error
	d.store, err = blob.Open(d.location, bucket.Getenv)
	d.check(err)
	d.cluster.Env = append(process.Environment(), bucket.Env()...)
	d.cluster.Flags = append(d.cluster.Flags, "--backup", d.location, "--segment-bytes", "16MiB")
	d.cluster.StartAll()
	d.up(psp.Name)
	d.up(shopRoles()...)
	early, struck := d.runAndStrike()

	points := d.points()
	gap := struck.Sub(points[len(points)-1])
	for i := range points[1:] {
		gap = max(gap, points[i+1].Sub(points[i]))
	}
	point := d.restore(d.location, d.cluster.Directory(1))
	t.Logf("%d points; the restored one is %v before the disaster; the worst moment would have lost %v", len(points), struck.Sub(point), gap)
	if struck.Sub(point) > maxLoss || gap > maxLoss {
		t.Errorf("more than %v were at risk", maxLoss)
	}
	start := time.Now()
	d.cluster.StartAll()
	d.awaitVoters()
	t.Logf("the restored node started and two empty ones joined in %v", time.Since(start))
	d.cluster.Kill(1) // The nodes that joined must have all the data.
	d.load.checkPoint(d.cluster, point)
	d.resumeShop(point)

	// The bucket now also has the backup of the restored cluster.
	past := testcluster.New(t, 1)
	beforeNext := points[slices.IndexFunc(points, early.Before)].Add(-time.Millisecond)
	if got := d.restore(d.location, past.Directory(1), "--at", backup.FormatTime(beforeNext)); !got.Equal(early) {
		t.Fatalf("--at chose the point %v, want %v", got, early)
	}
	past.StartAll()
	d.load.checkPoint(past, early)
	d.customers.CheckPoint(t, early, testshop.Audit(t, "--brokers", past.Kafka(1), "--http", past.HTTP(1), "--gateway", d.base))
	d.stela("backup", "verify", d.location)
}

// shopRoles returns all roles but the provider, which stands for the outside world.
func shopRoles() []string {
	return slices.DeleteFunc(slices.Clone(shop.Roles()), func(role string) bool { return role == psp.Name })
}

// runAndStrike runs the load, kills the uploading node on the way, and then destroys the cluster. It
// returns a point from before the first kill, and the time of the disaster.
func (d *disaster) runAndStrike() (early, struck time.Time) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(d.t.Context())
	defer stop()
	d.load.start(ctx, d.cluster, &running)
	running.Go(func() { d.customers.KeepPlacing(ctx, d.t, 200*time.Millisecond) })

	d.awaitWrites(time.Time{})
	before := d.uploadedBytes()
	early = d.awaitPoint()
	uploader, most := 0, 0.0
	for node, bytes := range d.uploadedBytes() {
		if bytes-before[node] > most {
			uploader, most = node, bytes-before[node]
		}
	}
	d.awaitWrites(early)
	d.cluster.Kill(uploader)
	killed := time.Now()
	d.t.Logf("node %d was killed while it had the backup; the next point is %v later", uploader, d.awaitPoint().Sub(killed))
	d.cluster.StartAll()
	d.load.awaitCompaction(d.cluster)
	d.awaitWrites(d.awaitPoint())

	var kills sync.WaitGroup
	for node := 1; node <= d.cluster.Size; node++ {
		kills.Go(func() { d.cluster.Kill(node) })
	}
	kills.Wait()
	struck = time.Now()
	stop()
	name := strings.Join(shopRoles(), ",")
	d.roles[name].Kill()
	delete(d.roles, name)
	for node := 1; node <= d.cluster.Size; node++ {
		d.check(os.RemoveAll(d.cluster.Directory(node)))
	}
	return early, struck
}

// awaitWrites waits for writes of every kind, and for charges, after a time.
func (d *disaster) awaitWrites(after time.Time) {
	d.cluster.Eventually("writes of every kind", func(context.Context) error {
		for i, timeline := range append(d.load.timelines(), &d.customers.Timeline) {
			if count := timeline.Count(after); count < writesAround {
				return fmt.Errorf("kind %d has %d", i, count)
			}
		}
		if len(d.movedSince(after)) < writesAround {
			return errors.New("the provider has too few charges")
		}
		return nil
	})
}

// movedSince returns the orders that the provider has charged or refunded since a time.
func (d *disaster) movedSince(since time.Time) map[string]bool {
	orders := map[string]bool{}
	d.check(provider.NewClient(d.address(psp.Name), nil).Entries(d.t.Context(), func(e provider.Entry) {
		if e.AmountMinor > 0 && max(e.ChargedAtMs, e.RefundedAtMs) >= since.UnixMilli() {
			orders[e.Key] = true
		}
	}))
	return orders
}

func (d *disaster) points() (points []time.Time) {
	chains, err := backup.List(d.t.Context(), d.store)
	d.check(err)
	for _, chain := range chains {
		points = append(points, chain.Points...)
	}
	slices.SortFunc(points, time.Time.Compare)
	return points
}

// awaitPoint returns a point that is taken after the call.
func (d *disaster) awaitPoint() (point time.Time) {
	called := time.Now()
	d.cluster.Eventually("a new point", func(context.Context) error {
		points := d.points()
		if len(points) == 0 || points[len(points)-1].Before(called) {
			return fmt.Errorf("the backup has %v", points)
		}
		point = points[len(points)-1]
		return nil
	})
	return point
}

var uploadedMetric = regexp.MustCompile(`(?m)^stela_backup_uploaded_bytes_total (\S+)`)

func (d *disaster) uploadedBytes() map[int]float64 {
	bytes := map[int]float64{}
	for node := 1; node <= d.cluster.Size; node++ {
		metrics, err := testcluster.Get(d.t.Context(), client.Security{}, d.cluster.HTTP(node)+"/metrics")
		d.check(err)
		bytes[node], err = strconv.ParseFloat(string(uploadedMetric.FindSubmatch(metrics)[1]), 64)
		d.check(err)
	}
	return bytes
}

// awaitVoters waits until the two empty nodes have joined.
func (d *disaster) awaitVoters() {
	d.cluster.Eventually("three nodes vote in all shards", func(ctx context.Context) error {
		body, err := testcluster.Get(ctx, client.Security{}, d.cluster.HTTP(1)+"/v1/cluster/nodes")
		if err != nil {
			return err
		}
		var members struct {
			Shards int
			Nodes  []struct{ Votes int }
		}
		d.check(json.Unmarshal(body, &members))
		votes := 0
		for _, node := range members.Nodes {
			votes += node.Votes
		}
		if members.Shards == 0 || votes != d.cluster.Size*members.Shards {
			return errors.New(string(body))
		}
		return nil
	})
}

// resumeShop starts the services on the restored cluster, and audits it before and after they have
// finished the orders that were in flight at the point.
func (d *disaster) resumeShop(point time.Time) {
	restored := testshop.Audit(d.t, d.common()...)
	d.customers.CheckPoint(d.t, point, restored)
	want := d.movedSince(point)
	check := func(when string, report audit.Report) {
		listed, actions := map[string]bool{}, map[audit.Action]int{}
		for _, p := range report.AfterRestorePoint {
			listed[p.Order] = true
			actions[p.Action]++
			if _, known := report.Orders[p.Order]; !known && p.ChargedMinor > p.RefundedMinor && p.Action != audit.Refund {
				d.t.Errorf("%s: the log lacks the order of %+v", when, p)
			}
		}
		d.t.Logf("%s: outcomes %v; %d payments after the point: %v", when, report.Outcomes, len(listed), actions)
		if !maps.Equal(listed, want) || actions[audit.Refund] == 0 {
			d.t.Errorf("%s: the audit lists %v, and the provider has %v", when, listed, want)
		}
	}
	check("restored", restored)
	d.cluster.StartAll()
	for _, role := range rolesWithState() {
		d.check(os.RemoveAll(filepath.Join(d.data(), role)))
	}
	d.up(shopRoles()...)
	d.customers.Rewind(d.t, restored)
	d.customers.Place(d.t, 40)()
	check("resumed", d.customers.AwaitEnd(d.t, d.common()...))
}

// stela runs a command with the nodes' environment, and returns its output.
func (s *testShop) stela(args ...string) []byte {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), binary("stela"), args...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = s.cluster.Env, &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("stela %v: %v: %s%s", args, err, out, &stderr)
	}
	return out
}

// restore runs 'stela restore', and returns the point that it prints.
func (s *testShop) restore(location, dir string, flags ...string) time.Time {
	s.t.Helper()
	var printed struct {
		Point time.Time
		Bytes int64
	}
	start := time.Now()
	s.check(json.Unmarshal(s.stela(append([]string{"restore", "--from", location, "--data", dir, "-o", "json"}, flags...)...), &printed))
	s.t.Logf("restored %d bytes in %v", printed.Bytes, time.Since(start))
	return printed.Point
}
