// Package pod runs a node as a pod of the Helm chart's StatefulSet, in which all pods have the same flags.
//
// The host name gives a pod its ordinal, and the ordinal gives the node its number and its address. The
// first three pods found the cluster, and record that in a ConfigMap, so that no empty volume founds
// another. The cluster follows the StatefulSet's replica count. A node with data starts and serves
// without the Kubernetes API.
package pod

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/server"
)

const (
	// founders is how many pods found a cluster. It never shrinks below that.
	founders = 3
	// numberStep separates the numbers of one pod's nodes, because a removed number is never used again:
	// pod 3 runs node 4, then 104, then 204.
	numberStep      = 100
	directoryPrefix = "node-"
	pollInterval    = 5 * time.Second
)

// A Pod is one pod of a StatefulSet. Its fields do not change once it is in use.
type Pod struct {
	Set     string // the name of the StatefulSet and of its ConfigMap
	Ordinal int32
	Domain  string // of the headless service
	Volume  string // has one data directory for each node, of which the highest number counts
	API     API
	Logger  *slog.Logger
	// IsReady reports whether the node at a host is ready.
	IsReady func(ctx context.Context, host string) bool
}

// FromHostname returns a pod that has only its Set and Ordinal.
func FromHostname(hostname string) (*Pod, error) {
	name, _, _ := strings.Cut(hostname, ".")
	dash := strings.LastIndex(name, "-")
	ordinal, err := strconv.ParseUint(name[dash+1:], 10, 16)
	switch {
	case dash < 1 || err != nil:
		return nil, fmt.Errorf("host name %q does not end in an ordinal, as stela-0 does: outside a StatefulSet, use --node and --peers", hostname)
	case ordinal >= server.MaxNodes:
		return nil, fmt.Errorf("pod %s cannot join, because a cluster has at most %d nodes: lower the replica count", name, server.MaxNodes)
	}
	return &Pod{Set: name[:dash], Ordinal: int32(ordinal)}, nil
}

func ordinalOf(node int32) int32 { return (node - 1) % numberStep }

func (p *Pod) host(node int32) string {
	return fmt.Sprintf("%s-%d.%s", p.Set, ordinalOf(node), p.Domain)
}

func (p *Pod) address(node int32) string {
	return net.JoinHostPort(p.host(node), server.DefaultClusterPort)
}

func (p *Pod) directory(node int32) string {
	return filepath.Join(p.Volume, fmt.Sprint(directoryPrefix, node))
}

// number returns the number of the pod's present node.
func (p *Pod) number() (int32, error) {
	entries, err := os.ReadDir(p.Volume)
	if err != nil {
		return 0, fmt.Errorf("read the pod's volume: %w", err)
	}
	node := p.Ordinal + 1
	for _, entry := range entries {
		digits, isNode := strings.CutPrefix(entry.Name(), directoryPrefix)
		switch found, err := strconv.ParseInt(digits, 10, 32); {
		case entry.Name() == "identity":
			return 0, fmt.Errorf("%s is itself a data directory: move its contents to %s", p.Volume, p.directory(p.Ordinal+1))
		case !isNode || err != nil:
		case ordinalOf(int32(found)) != p.Ordinal:
			return 0, fmt.Errorf("%s has the data of node %d, which belongs to another pod: give this pod its own volume or an empty one", p.Volume, found)
		default:
			node = max(node, int32(found))
		}
	}
	return node, nil
}

// Configure sets the node's number, data directory and cluster addresses. A founder without data waits
// until the API says whether the cluster exists.
func (p *Pod) Configure(ctx context.Context, config *server.Config) error {
	node, err := p.number()
	if err != nil {
		return err
	}
	config.Node, config.Data, config.Cluster = node, p.directory(node), ":"+server.DefaultClusterPort
	if err := p.adoptRestored(node); err != nil {
		return err
	}
	_ = os.Chmod(config.Data, private.DirMode) // This undoes fsGroup. The node warns if the directory stays open.
	config.Peers, config.Join = map[int32]string{node: p.address(node)}, nil
	for founder := int32(1); founder <= founders; founder++ {
		config.Join = append(config.Join, p.address(founder))
		if node <= founders {
			config.Peers[founder] = p.address(founder)
		}
	}
	if node > founders || hasJoined(config.Data) {
		return nil
	}
	return p.retry(ctx, "the volume is empty, and the pod cannot tell whether its cluster exists", func() error {
		id, err := p.API.Cluster(ctx)
		if id != "" {
			p.Logger.Info("the volume is empty: joining the cluster; if most volumes are lost, recover from the last one or restore a backup", "cluster", id)
		} else if err == nil {
			config.Join = nil
		}
		return err
	})
}

// hasJoined reports whether a data directory may belong to a cluster.
func hasJoined(directory string) bool {
	_, err := os.Stat(filepath.Join(directory, "raft"))
	return !errors.Is(err, fs.ErrNotExist)
}

// adoptRestored moves a restored directory into place. An operator restores inside the running pod,
// whose node has its own directory locked.
func (p *Pod) adoptRestored(node int32) error {
	restored := filepath.Join(p.Volume, "restored")
	_, missing := os.Stat(restored)
	_, incomplete := os.Stat(filepath.Join(restored, server.RestoredFile))
	switch {
	case errors.Is(missing, fs.ErrNotExist):
		return nil
	case incomplete != nil: // The node would exit, and leave no container in which to continue.
		p.Logger.Warn("the restore is not complete: run 'stela restore' again, and then delete the pod", "reason", incomplete)
		return nil
	case node != 1 || hasJoined(p.directory(node)):
		p.Logger.Warn("the restored directory is not used: only the first pod takes one, and only on an empty volume", "directory", restored)
		return nil
	}
	if err := os.RemoveAll(p.directory(node)); err != nil {
		return err
	}
	if err := os.Rename(restored, p.directory(node)); err != nil {
		return err
	}
	return fsync.Dir(log.OSFS(), p.Volume)
}

// Renumber gives the pod a new node in place of a removed one, as soon as the StatefulSet wants the pod.
func (p *Pod) Renumber(ctx context.Context, removed int32) error {
	err := p.retry(ctx, "this node was removed from its cluster", func() error {
		replicas, err := p.API.Replicas(ctx)
		if err == nil && p.Ordinal >= replicas {
			return fmt.Errorf("the StatefulSet has only %d replicas", replicas)
		}
		return err
	})
	if err != nil {
		return err
	}
	p.Logger.Info("the pod's node was removed: joining with a new number", "removed", removed, "node", removed+numberStep)
	return fsync.MkdirAll(log.OSFS(), p.directory(removed+numberStep), private.DirMode)
}

// retry calls attempt until it succeeds or ctx ends.
func (p *Pod) retry(ctx context.Context, problem string, attempt func() error) error {
	for warn := p.warner(problem); ctx.Err() == nil; _ = sleep.For(ctx, pollInterval) {
		err := attempt()
		if err == nil {
			return nil
		}
		warn(err)
	}
	return ctx.Err()
}

// warner returns a function that logs an error unless it equals the previous one.
func (p *Pod) warner(problem string) func(error) {
	var previous string
	return func(err error) {
		if err != nil && err.Error() != previous && !errors.Is(err, context.Canceled) {
			p.Logger.Warn(problem, "reason", err)
		}
		previous = fmt.Sprint(err)
	}
}
