package simtest

import (
	"context"
	"time"

	"github.com/stela-db/stela/server/backup"
)

// refuseEntries lets the uploads of entries fail, and then also those of slices and snapshots, while
// those of points would succeed. No point may refer to the missing objects. Random faults rarely show
// that, because the nodes soon replace a damaged chain.
func (d *drillRun) refuseEntries(ctx context.Context) error {
	// A refused slice ends a round before its point, which would hide what happens to refused entries.
	if err := d.refuseUploads(ctx, storeRefusesEntries); err != nil {
		return err
	}
	return d.refuseUploads(ctx, storeRefusesShards)
}

func (d *drillRun) refuseUploads(ctx context.Context, refusal storeFault) error {
	store := d.cluster.store
	time.Sleep(backedUpWithin)
	ended := store.failFor(refusal, "", backedUpWithin)
	if err := d.add(ctx); err != nil {
		return err
	}
	<-ended
	if err := verifyBackup(ctx, store.copy()); err != nil {
		return err
	}
	return d.checkBackedUp(ctx)
}

// cutOffUploaders keeps each node in turn from the backup's store.
func (d *drillRun) cutOffUploaders(ctx context.Context) error {
	store := d.cluster.store
	defer store.setFault(storeWorks, "")
	for _, m := range d.cluster.machines {
		store.setFault(storeWorks, "")
		time.Sleep(backedUpWithin)
		store.setFault(storeCutOff, hostOf(m.id))
		time.Sleep(backedUpWithin)
		if err := d.checkBackedUp(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkBackedUp writes a record, which must soon be followed by a point.
func (d *drillRun) checkBackedUp(ctx context.Context) error {
	since := time.Now()
	if err := d.produce(ctx); err != nil {
		return err
	}
	time.Sleep(backedUpWithin)
	b := backups{run: d.run, retention: backup.DefaultRetention}
	return b.checkStore(ctx, d.cluster.store.copy(), since)
}
