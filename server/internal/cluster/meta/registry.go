package meta

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
)

// ReplaceRegistry replaces the registry of nodes. It fails with ErrInvalidRequest unless the new one
// has the next revision, so that concurrent changes do not undo each other. The response is nil.
type ReplaceRegistry struct {
	Registry *members.Registry
}

func (*ReplaceRegistry) isRequest() {}

// Registry returns the registry of nodes, which is empty until the nodes change for the first time.
func (v *View) Registry() *members.Registry { return v.registry }

// NodeCount returns how many nodes have a vote and a replica of every shard.
func (v *View) NodeCount() int {
	if len(v.registry.Nodes) == 0 {
		return v.config.Nodes
	}
	return v.registry.Voters()
}

func (m *StateMachine) replaceRegistry(r *ReplaceRegistry) ([][]byte, Response, error) {
	if r.Registry == nil || r.Registry.Revision != m.view.registry.Revision+1 {
		return nil, nil, fmt.Errorf("the nodes have changed in the meantime: %w", ErrInvalidRequest)
	}
	return [][]byte{registryRecord(r.Registry)}, nil, nil
}

func registryRecord(r *members.Registry) []byte {
	return append([]byte{recordRegistry}, r.Encode()...)
}

func (v *View) replayRegistry(d *decoder, changed func(key, value []byte)) error {
	voters := v.NodeCount()
	if err := v.loadRegistry(d); err != nil {
		return err
	}
	changed([]byte{rowRegistry}, v.registry.Encode())
	v.brokers = slices.DeleteFunc(slices.Clone(v.brokers), func(b *Broker) bool {
		if v.registry.State(b.Node) != members.Removed {
			return false
		}
		changed(nodeKey(rowBroker, b.Node), nil)
		return true
	})
	if voters != v.NodeCount() {
		v.recomputeOptions()
	}
	return nil
}

func (v *View) loadRegistry(d *decoder) (err error) {
	if v.registry, err = members.Decode(d.Bytes(len(d.Remaining()))); err != nil {
		return fmt.Errorf("%w: %w", err, record.ErrCorrupt)
	}
	return nil
}

// A Restore says that the cluster's data was restored from a backup. Whatever happened between the two
// times is missing from it.
type Restore struct {
	Point time.Time // of the backup
	At    time.Time // of the restore
}

// Restores returns the restores that led to this cluster, the oldest first. The slice must not be changed.
func (v *View) Restores() []Restore { return v.restores }

// IsRetentionPaused reports whether no data may expire, as after a restore.
func (v *View) IsRetentionPaused() bool {
	paused, _ := parseBool(v.BrokerValue(KeyRetentionPaused))
	return paused
}

// appendRestores appends two times in milliseconds since 1970 for each restore.
func appendRestores(dst []byte, restores []Restore) []byte {
	for _, r := range restores {
		dst = binary.AppendVarint(binary.AppendVarint(dst, r.Point.UnixMilli()), r.At.UnixMilli())
	}
	return dst
}

func (d *decoder) restores() (restores []Restore) {
	for d.Err() == nil && len(d.Remaining()) > 0 {
		restores = append(restores, Restore{time.UnixMilli(d.Int()).UTC(), time.UnixMilli(d.Int()).UTC()})
	}
	return restores
}
