package replication

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/replication/transport"
)

// Before a take-over, the command asks the former nodes whether their cluster still works. The registry has no
// addresses while the nodes are those of the flags, so a running node notes them in a file.
const addressesName = "addresses" // in the data directory: JSON

// takingOverName is a file with the former nodes' addresses as JSON. It exists from a take-over until the node's
// first start.
const takingOverName = "taking-over"

// refusedName is an empty file that keeps the node from starting once a start has found that the former cluster works.
// A supervisor repeats the start for ever, and would otherwise take over as soon as the link fails for a moment.
const refusedName = "take-over-refused"

// SkipUnresolvedName is an empty file with which the operator declares the former nodes gone whose names cannot
// be looked up. It lasts as long as the file taking-over.
const SkipUnresolvedName = "skip-unresolved"

// ErrFormerClusterWorks says that a node of the cluster that a take-over would replace has a leader.
var ErrFormerClusterWorks = errors.New("the cluster still works")

// NoteTakeOver makes the next start ask the former nodes again, if there are any. It must be called before the
// directory can start as their successor, since the power may fail at any time.
func NoteTakeOver(fs log.FS, dir string, former map[int32]string, skipUnresolved bool) error {
	if len(former) == 0 {
		return nil
	}
	skip := fs.PathJoin(dir, SkipUnresolvedName)
	err := errors.Join(fs.RemoveAll(fs.PathJoin(dir, refusedName)), fs.RemoveAll(skip))
	if err == nil && skipUnresolved {
		err = writeFile(fs, skip, nil)
	}
	if err != nil {
		return err
	}
	b, _ := json.Marshal(former) // It has only strings and numbers.
	return writeFile(fs, fs.PathJoin(dir, takingOverName), b)
}

// ConfirmTakeOver calls check at the first start after NoteTakeOver, and at each start until that succeeds.
// After ErrFormerClusterWorks, it fails until the operator deletes a file or repeats the take-over.
func ConfirmTakeOver(fs log.FS, dir string, check func(former map[int32]string, skipUnresolved bool) error) error {
	path := fs.PathJoin(dir, takingOverName)
	b, err := readFile(fs, path, maxRegistryBytes)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var former map[int32]string
	_ = json.Unmarshal(b, &former) // A damaged file must not prevent the start.
	refused := fs.PathJoin(dir, refusedName)
	advice := "to call the take-over off, run 'stela recover --data " + dir + " --set-aside' and start the node with --join; " +
		"to go on with it, stop the former nodes, whose newer writes this node lacks, and delete " + refused
	switch _, err := fs.Stat(refused); {
	case err == nil:
		return fmt.Errorf("an earlier start has found that %w; %s", ErrFormerClusterWorks, advice)
	case !errors.Is(err, iofs.ErrNotExist):
		return err
	}
	skip := fs.PathJoin(dir, SkipUnresolvedName)
	_, noSkip := fs.Stat(skip)
	switch err := check(former, noSkip == nil); {
	case errors.Is(err, ErrFormerClusterWorks):
		return errors.Join(fmt.Errorf("%w; %s", err, advice), writeFile(fs, refused, nil))
	case err != nil:
		return err
	}
	// The file must not return, because a node that has taken writes no longer gives way.
	return errors.Join(fs.Remove(path), fs.RemoveAll(skip), fsync.Dir(fs, dir))
}

// noteAddresses stores the addresses of the cluster's nodes. The node does not need the file, so a failure is
// only logged.
func (r *Roster) noteAddresses() {
	fs, addresses := r.fs, r.Addresses()
	if len(addresses) < 2 {
		return
	}
	path := fs.PathJoin(r.dir, addressesName)
	b, _ := json.Marshal(addresses) // It has only strings and numbers.
	if stored, err := readFile(fs, path, maxRegistryBytes); err == nil && bytes.Equal(stored, b) {
		return
	}
	if err := writeFile(fs, path, b); err != nil {
		r.logger.Warn("cannot note the addresses of the nodes", "error", err)
	}
}

// ReadAddresses returns the cluster addresses of the nodes, as far as a stopped node's directory has them.
func ReadAddresses(fs log.FS, dir string) (map[int32]string, error) {
	known, err := ReadRegistry(fs, dir)
	if err != nil {
		return nil, err
	}
	b, err := readFile(fs, fs.PathJoin(dir, addressesName), maxRegistryBytes)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	var noted map[int32]string
	_ = json.Unmarshal(b, &noted) // A damaged file must not prevent a recovery.
	return known.Addresses(noted), nil
}

// AskForLeader asks the node at a cluster address for its cluster's ID, and whether that has a leader. A node of
// release 0.5.0 always seems to have one. The caller poses as a node without a cluster that does not apply, which
// has no effect on any node. Its number must be that of its certificate.
func AskForLeader(ctx context.Context, over network.Network, as int32, address string) (cluster string, hasLeader bool, err error) {
	self := transport.Peer{Node: as}
	_, _ = rand.Read(self.Incarnation[:]) // It never fails.
	endpoint := transport.New(transport.Config{Self: self, Network: over}, [16]byte{})
	defer func() { _ = endpoint.Close() }() // It has no listener whose closing could fail.
	b, id, err := endpoint.Join(ctx, address, []byte("{}"))
	var response joinResponse
	if err == nil {
		err = json.Unmarshal(b, &response)
	}
	return formatCluster(id), !response.Leaderless, err
}
