package replication

import (
	"cmp"
	"fmt"
	"time"

	"github.com/stela-db/stela/replication/transport"
)

// The first node of a cluster that has grown may have flags that name no other node. If it loses its disk,
// or gets back a copy from when it was alone, nothing on it tells of the others, and it would acknowledge
// writes by itself. The others keep dialing it, though, so it listens for them before it serves. A stranger is such
// a node, which takes this one for a member of its cluster although this one does not know it.

// strangerWait lets the other nodes dial twice.
const strangerWait = 2*transport.MaxRedialBackoff + 100*time.Millisecond

// onStranger is called by the transport when a node that this one does not know takes it for a member of
// its cluster. With other nodes to ask, that only means that this one's registry is behind.
func (w *rivalWatch) onStranger(node int32) {
	if err := w.strangerError(node); err != nil && w.hasWaited.Load() {
		w.exit(err)
	}
	w.stranger.Store(node)
}

// awaitStrangers returns an error if this node takes itself for the only voter, and another one disagrees.
func (w *rivalWatch) awaitStrangers() error {
	defer w.hasWaited.Store(true)
	if !w.roster.Listens() || !w.isSoleMember() && !w.isSoleVoter() {
		return nil
	}
	pause(strangerWait, w.ctx.Done())
	return cmp.Or(w.strangerError(w.stranger.Load()), w.rivalError())
}

func (w *rivalWatch) strangerError(node int32) error {
	switch {
	case node == 0 || !w.isSoleMember():
		return nil
	case !w.identity().isFormed():
		return fmt.Errorf("node %d runs a cluster in which this node is a member, and %s is empty: pass --join with the --raft address of node %[1]d", node, w.dir)
	}
	return fmt.Errorf("node %d has joined this cluster since %s was last used, so that directory is outdated: move it away, and pass --join with the --raft address of node %[1]d",
		node, w.dir)
}

// isSoleMember reports whether this node is a cluster by itself, or is about to found one.
func (w *rivalWatch) isSoleMember() bool {
	if len(w.roster.otherNodes()) > 0 {
		return false
	}
	if !w.identity().isFormed() {
		return !w.roster.isJoining()
	}
	in := w.metadata() // The file with the registry may be lost.
	return in != nil && len(in.servers()) == 1
}
