package server

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/recovery"
	"github.com/stela-db/stela/server/tier"
)

// restoreMarkInterval can be short because no other cluster knows the location yet.
const restoreMarkInterval = 100 * time.Millisecond

var errRestoreNeedsTier = errors.New("the backup has records of tiered topics; name an empty directory or bucket prefix for them with --tier")

// openTier returns the location for the point's slices without accessing it, or nil if there is none.
func (c *RestoreConfig) openTier(from *backup.Reader) (blob.Store, error) {
	settings, err := c.Tier.settings()
	switch {
	case err != nil:
		return nil, err
	case settings.Store == nil && from.SliceBytes > 0:
		return nil, errRestoreNeedsTier
	case from.Overlaps(settings.Store) && !c.BorrowSlices:
		return nil, errors.New("--tier and the backup overlap, so one loss would take both; give the tier a directory or prefix of its own")
	}
	return settings.Store, (&Config{Data: c.Data, Tier: c.Tier}).validateTier()
}

// checkTier fails unless the location is unused, or is that of the interrupted restore.
func (r *restorer) checkTier(interrupted []byte) error {
	var earlier restoreProgress
	_ = json.Unmarshal(interrupted, &earlier) // Without a note, the location must be empty.
	if r.target.Token = cmp.Or(earlier.TierToken, strings.ToLower(rand.Text()[:16])); r.target.Store == nil {
		return nil
	}
	if err := r.target.Check(r.ctx); err != nil || r.config.BorrowSlices {
		return err
	}
	if err := tier.CheckParents(r.ctx, r.target.Store); err != nil {
		return fmt.Errorf("--tier: %w", err)
	}
	return nil
}

// tierSettings lets the node read slices from the backup, which also has those that only its snapshots name.
func (r *restorer) tierSettings() tier.Settings {
	if r.target.Store == nil || r.from.SliceBytes == 0 && r.tierID == "" {
		return tier.Settings{}
	}
	return tier.Settings{Store: r.from.Lend(r.target.Store), SliceBytes: r.config.Tier.SliceBytes, MarkInterval: restoreMarkInterval}
}

// moveTier gives the cluster its own location or none, so that it can never use the original's.
func (r *restorer) moveTier(restored *recovery.Restored) (err error) {
	if r.target.Store != nil {
		if err := r.copySlices(restored); err != nil {
			return err
		}
		if r.tierID, err = r.target.Claim(r.ctx, r.node.cluster); err != nil {
			return err
		}
	}
	if err := r.setReusable("log"); err != nil {
		return err
	}
	return restored.SetTier(r.tierID)
}

func (r *restorer) copySlices(restored *recovery.Restored) error {
	objects, err := tier.Objects(restored.Index, 1, record.Shard(restored.DataShards))
	if err != nil {
		return err
	}
	for i := range objects {
		r.ColdBytes += int64(objects[i].Slice.Bytes)
	}
	if err := r.from.CheckSlices(objects); err != nil || r.config.BorrowSlices {
		return err
	}
	if objects, err = r.target.Keep(r.ctx, objects); err != nil {
		return err
	}
	return r.from.CopySlices(objects, r.target.Store)
}

// abandon empties the tier and then the directory, whose note entitles another attempt to use the tier.
func (r *restorer) abandon() error {
	if r.reserved {
		if _, err := r.target.Keep(r.ctx, nil); err != nil {
			return err
		}
		if err := r.target.Release(r.ctx); err != nil {
			return err
		}
	}
	return replication.AbandonRestore(r.config.Storage, r.config.Data)
}

func (r *restorer) reserveTier() (err error) {
	if r.target.Store != nil {
		err = r.target.Reserve(r.ctx)
		r.reserved = err == nil
	}
	return err
}

// releaseTier follows the end of the restore, which therefore cannot fail any more.
func (r *restorer) releaseTier() {
	if !r.reserved {
		return
	}
	if err := r.target.Release(r.ctx); err != nil {
		r.node.logger.Warn("the restore is complete, but has left restoring/ in the tier; run 'stela tier adopt' once the node runs", "error", err)
	}
}
