package pod

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
)

var errDown = errors.New("down")

type fakeAPI struct {
	replicas int32
	cluster  string
	err      error
}

func (a fakeAPI) Replicas(context.Context) (int32, error)  { return a.replicas, a.err }
func (a fakeAPI) Cluster(context.Context) (string, error)  { return a.cluster, a.err }
func (a fakeAPI) SetCluster(context.Context, string) error { return a.err }

func (a fakeAPI) MachineLabels(_ context.Context, machine string) (map[string]string, error) {
	if a.err != nil {
		return nil, a.err
	}
	return map[string]string{"zone": "zone of " + machine}, nil
}

type fakeNode struct {
	Node
	nodes, removed []int32
	unready        error
}

func (n *fakeNode) Ready() error                 { return n.unready }
func (n *fakeNode) Cluster() (string, bool)      { return "id", true }
func (n *fakeNode) Nodes() (all, voters []int32) { return n.nodes, n.nodes }

// outsider has joined from outside Kubernetes.
const outsider = 10

func (n *fakeNode) NodeAddress(node int32) string {
	if node == outsider {
		return "elsewhere:33145"
	}
	return new(Pod).address(node)
}

func (n *fakeNode) Remove(_ context.Context, node int32) error {
	n.removed = append(n.removed, node)
	return nil
}

func TestFromHostname(t *testing.T) {
	if p, err := FromHostname("a-1-stela-8.pods"); err != nil || p.Set != "a-1-stela" || p.Ordinal != 8 {
		t.Errorf("got %+v, %v", p, err)
	}
	for _, name := range []string{"", "7", "-1", "laptop", "stela-", "stela-9"} {
		if _, err := FromHostname(name); err == nil {
			t.Errorf("%q is accepted", name)
		}
	}
}

func TestConfigure(t *testing.T) {
	for name, test := range map[string]struct {
		ordinal int32
		volume  string
		api     fakeAPI
		want    string
	}{
		"new cluster":           {0, "lost+found", fakeAPI{}, "node=1 joins=false"},
		"lost volume":           {0, "", fakeAPI{cluster: "id"}, "node=1 joins=true"},
		"empty without the API": {0, "node-1", fakeAPI{err: errDown}, "deadline"},
		"data without the API":  {0, "node-1/raft", fakeAPI{err: errDown}, "node=1 joins=true data=true"},
		"no founder":            {3, "", fakeAPI{}, "node=4 joins=true"},
		"successor":             {1, "node-2 node-102", fakeAPI{}, "node=102 joins=true"},
		"another pod's volume":  {1, "node-1", fakeAPI{}, "another pod"},
		"plain data directory":  {0, "identity", fakeAPI{}, "move its contents"},
		"restored":              {0, "node-1/log restored/raft restored/restored", fakeAPI{}, "data=true restored=false"},
		"interrupted restore":   {0, "restored/raft restored/restoring", fakeAPI{cluster: "id"}, "data=false restored=true"},
		"restored beside data":  {0, "node-1/raft restored/raft restored/restored", fakeAPI{}, "data=true restored=true"},
	} {
		t.Run(name, func(t *testing.T) {
			p := &Pod{Ordinal: test.ordinal, Volume: t.TempDir(), API: test.api, Logger: slog.New(slog.DiscardHandler)}
			for directory := range strings.FieldsSeq(test.volume) {
				if err := os.MkdirAll(filepath.Join(p.Volume, directory), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			bubble.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var c server.Config
				err := p.Configure(ctx, &c)
				got := fmt.Sprintf("node=%d joins=%t data=%t restored=%t", c.Node, c.Join != nil, hasJoined(c.Data), hasJoined(p.Volume+"/restored"))
				if err != nil {
					got = err.Error()
				}
				if !strings.Contains(got, test.want) {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}

func TestRemovedDataStaysUntilSuccessorIsReady(t *testing.T) {
	p := &Pod{Volume: t.TempDir(), API: fakeAPI{}}
	if err := os.MkdirAll(filepath.Join(p.directory(4), "raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, unready := range []error{errDown, nil} {
		m := member{Pod: p, self: 104, node: &fakeNode{unready: unready}}
		err := m.recordJoin(t.Context(), "id")
		if kept := hasJoined(p.directory(4)); err != nil || kept != (unready != nil) {
			t.Errorf("readiness %v: kept %t, error %v", unready, kept, err)
		}
	}
}

func TestShrink(t *testing.T) {
	for replicas, want := range map[int32][]int32{0: nil, 1: {5, 104}, 3: {5, 104}, 4: {5}, 5: nil} {
		node := &fakeNode{nodes: []int32{2, 3, 5, outsider, 101, 104}}
		m := member{Pod: &Pod{API: fakeAPI{replicas: replicas}}, node: node}
		if err := m.shrink(t.Context()); (err != nil) != (replicas == 1) || !slices.Equal(node.removed, want) {
			t.Errorf("%d replicas: removed %v, want %v; error %v", replicas, node.removed, want, err)
		}
	}
}

func TestAwaitExit(t *testing.T) {
	for name, test := range map[string]struct {
		api     fakeAPI
		down    string
		unready error
		stays   bool
	}{
		"healthy":             {api: fakeAPI{replicas: 3}},
		"another pod is down": {api: fakeAPI{replicas: 3}, down: "s-0.d", stays: true},
		"the API is down":     {api: fakeAPI{err: errDown}},
		"both are down":       {api: fakeAPI{err: errDown}, down: "s-0.d", stays: true},
		"scaled to one":       {api: fakeAPI{replicas: 1}, stays: true},
		"scaled to zero":      {down: "s-0.d"},
		"uninstalled":         {api: fakeAPI{err: errGone}, down: "s-0.d"},
		"not ready":           {api: fakeAPI{replicas: 3}, down: "s-0.d", unready: errDown},
	} {
		bubble.Test(t, func(t *testing.T) {
			p := &Pod{Set: "s", Domain: "d", Ordinal: 1, API: test.api, Logger: slog.New(slog.DiscardHandler)}
			p.IsReady = func(_ context.Context, host string) bool { return host != test.down }
			m := member{Pod: p, self: 2, node: &fakeNode{nodes: []int32{1, 2, 3}, unready: test.unready}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if m.awaitExit(ctx); (ctx.Err() != nil) != test.stays {
				t.Errorf("%s: the pod stays: %t", name, !test.stays)
			}
		})
	}
}

func TestRack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			err                  error
			label, want, warning string
		}{{nil, "zone", "zone of m", ""}, {nil, "row", "", "add the label"}, {errDown, "zone", "", "starts without a rack"}} {
			var logged strings.Builder
			p := Pod{API: fakeAPI{err: test.err}, Logger: slog.New(slog.NewTextHandler(&logged, nil))}
			if got := p.Rack(t.Context(), "m", test.label); got != test.want || !strings.Contains(logged.String(), test.warning) {
				t.Errorf("%+v: got %q and the log %s", test, got, &logged)
			}
		}
	})
}
