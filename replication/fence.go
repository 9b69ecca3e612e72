package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/replication/transport"
)

// A take-over lists the former cluster as superseded in the registry, which all nodes of the new cluster get.
// When a node of the former cluster dials one of them, the response says so. That node is then fenced: it stores
// a mark, stops, and does not start again. It keeps its data, which may have writes that the new cluster lacks.
//
// A node is fenced only by the response from an address at which it expects a peer. It is never fenced by a
// caller, so a drill on a copy at another address cannot stop it.

const (
	fenceName     = "fenced" // in the data directory: a successor as JSON
	maxFenceBytes = 1 << 10
	// fenceTimeout limits the wait for the mark, because the node may acknowledge writes until it stops.
	fenceTimeout = time.Second
)

// errSuperseded is the result of a request to a node whose cluster has taken over from this node's.
var errSuperseded = errors.New("the node there has taken over from this cluster")

// A successor is the node of the new cluster that has fenced this one.
type successor struct {
	Cluster string `json:"cluster"`
	Address string `json:"address"`
}

// FencedError is returned by CheckNotFenced and Start, and passed to Config.Fatal, once another cluster has
// taken over from the node's.
type FencedError struct {
	Dir     string
	Cluster string // that has taken over
	Address string // of one of its nodes
}

// Error implements error.
func (e *FencedError) Error() string {
	return fmt.Sprintf("this node is fenced, because the node at %s has taken over from its cluster; %s is kept, and may have writes that the new cluster lacks: "+
		"export them with 'stela salvage DIRECTORY --data %[2]s --set-aside', and then start the node with --join %[1]s", e.Address, e.Dir)
}

// CheckNotFenced returns a *FencedError if a data directory has the mark.
func CheckNotFenced(fs log.FS, dir string) error {
	b, err := readFile(fs, fs.PathJoin(dir, fenceName), maxFenceBytes)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	by := successor{Address: "ADDRESS"}
	_ = json.Unmarshal(b, &by) // A damaged mark counts too.
	return &FencedError{Dir: dir, Cluster: by.Cluster, Address: by.Address}
}

// LiftFence removes the mark.
func LiftFence(fs log.FS, dir string) error {
	err := fs.Remove(fs.PathJoin(dir, fenceName))
	if errors.Is(err, iofs.ErrNotExist) {
		return fmt.Errorf("the node of %s is not fenced", dir)
	}
	return errors.Join(err, fsync.Dir(fs, dir))
}

// A fence stops its node when another cluster has taken over.
type fence struct {
	*host
	roster   *Roster
	metadata func() *raftInstance // nil while the metadata's Raft does not run
	marked   atomic.Bool          // One goroutine stores the mark, although several connections may get the news.
}

// onSuperseded is called by the transport when the node at a peer's address has taken over.
func (f *fence) onSuperseded(peer int32, responder transport.Peer, cluster [16]byte) {
	if !f.heeds(peer, responder) {
		return
	}
	if by := (successor{formatCluster(cluster), f.roster.Addresses()[peer]}); !f.marked.Swap(true) {
		f.exit(f.mark(by))
	}
}

// afterGreeting returns an error if a successor's response to a greeting fences this node.
func (f *fence) afterGreeting(address string, response *joinResponse) error {
	for peer, known := range f.roster.Addresses() {
		if known != address || !f.heeds(peer, response.Location.Peer) {
			continue
		}
		if by := (successor{response.Successor, address}); !f.marked.Swap(true) {
			return f.mark(by)
		}
	}
	return nil
}

// heeds reports whether a response from a peer's address counts. The address of an abandoned joiner may be put
// to any use, so only the joiner itself counts there.
func (f *fence) heeds(peer int32, responder transport.Peer) bool {
	if peer == f.self.Node || f.roster.Addresses()[peer] == "" {
		return false
	}
	if f.roster.Registry().State(peer) != members.Joining || f.roster.IsConfigured(peer) {
		return true
	}
	in := f.metadata()
	if in == nil {
		return false
	}
	member, _ := findMember(in.servers(), responder)
	return member != nil
}

// mark stores the mark, and returns the error with which the node must stop.
func (f *fence) mark(by successor) error {
	fenced := &FencedError{Dir: f.dir, Cluster: by.Cluster, Address: by.Address}
	defer time.AfterFunc(fenceTimeout, func() { f.exit(fenced) }).Stop()
	b, _ := json.Marshal(by) // It has only strings.
	return errors.Join(fenced, writeFile(f.fs, f.fs.PathJoin(f.dir, fenceName), b))
}

// fencingResponse responds to a greeting or an application from a superseded cluster.
func (f *fence) fencingResponse() []byte {
	const reason = "has taken over from this node's cluster: keep this directory, which may have writes that the new cluster lacks"
	b, _ := json.Marshal(joinResponse{ // It has only strings and numbers.
		Successor: formatCluster(f.identity().Cluster), Location: location{Peer: f.self},
		Refused: true, Error: fmt.Sprintf("node %d %s", f.self.Node, reason),
	})
	return b
}
