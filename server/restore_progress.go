package server

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/replication"
)

// A restoreProgress is stored in the directory during a restore, so that the next one can continue.
type restoreProgress struct {
	Chain       string    `json:"chain"`
	Cluster     string    `json:"cluster"`
	Point       time.Time `json:"point"`
	Incarnation [16]byte  `json:"incarnation"`           // of the log
	CopiesAll   bool      `json:"copiesAll"`             // The log gets the dead records too.
	LacksSlices bool      `json:"lacksSlices,omitempty"` // as in the point
	TierToken   string    `json:"tierToken,omitempty"`   // see tier.Target
	// Reusable names the directories that have nothing but a part of the backup. A directory leaves the
	// list before the restore changes it in any other way.
	Reusable []string `json:"reusable"`
}

// spareRestoreBytes is the room for segments that the log allocates ahead.
const spareRestoreBytes = 256 << 20

// begin removes what cannot be reused of an interrupted restore, and gives the directory its identity.
//
// A later point of the same chain can continue an earlier one: it has the same entries, and records only die.
// That does not hold if one of them ignores slices.
func (r *restorer) begin(interrupted []byte) (*replication.Identity, error) {
	fs, dir, from, p := r.config.Storage, r.config.Data, r.from, &r.progress
	continues := json.Unmarshal(interrupted, p) == nil && len(p.Reusable) > 0 &&
		p.Chain == from.Chain() && p.Cluster == from.Cluster &&
		(p.Point.Equal(from.Time) || p.Point.Before(from.Time) && !p.LacksSlices && !from.LacksSlices())
	if !continues {
		*p = restoreProgress{Chain: from.Chain(), Cluster: from.Cluster}
		_, _ = rand.Read(p.Incarnation[:]) // It never fails.
	}
	p.Point, p.LacksSlices, p.TierToken = from.Time, from.LacksSlices(), r.target.Token
	if err := r.saveProgress(); err != nil {
		return nil, err
	}
	if err := replication.ClearRestore(fs, dir, p.Reusable); err != nil {
		return nil, err
	}
	r.freeBytes = math.MaxInt64
	if usage, err := fs.GetDiskUsage(dir); err == nil {
		r.freeBytes = int64(min(usage.AvailBytes, math.MaxInt64))
	}
	if !continues {
		p.CopiesAll = from.PrefersCopyAll() && r.freeBytes > from.Size()+from.Size()/4+spareRestoreBytes
	}
	if err := r.setReusable("log", "index"); err != nil {
		return nil, err
	}
	return replication.BeginRestore(fs, dir, replication.Identity{
		Node: cmp.Or(r.config.Node, DefaultNode), Incarnation: p.Incarnation,
		DataShards: from.FirstShards, AddedShards: len(from.Shards) - 1 - from.FirstShards,
	})
}

func (r *restorer) setReusable(names ...string) error {
	if slices.Equal(names, r.progress.Reusable) {
		return nil
	}
	r.progress.Reusable = names
	return r.saveProgress()
}

func (r *restorer) saveProgress() error {
	note, _ := json.Marshal(r.progress) // Its types cannot fail.
	return replication.MarkRestoring(r.config.Storage, r.config.Data, note)
}
