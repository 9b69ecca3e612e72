package simtest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server"
)

// compareRecoveries checks that a quick take-over and a full one leave the same rows on copies of a stopped
// node's directory. Neither takes virtual time there, so the rows have the same times.
func (c *Cluster) compareRecoveries(node int32) error {
	quick, quickFound, err := c.rowsAfterRecovery(node, false)
	if err != nil {
		return fmt.Errorf("quick recovery of a copy: %w", err)
	}
	full, fullFound, err := c.rowsAfterRecovery(node, true)
	if err != nil {
		return fmt.Errorf("full recovery of a copy: %w", err)
	}
	if onlyQuick, onlyFull := missingIn(full, quick), missingIn(quick, full); len(onlyQuick)+len(onlyFull) > 0 {
		return fmt.Errorf("%d rows exist only after a quick recovery, such as %q, and %d only after a full one, such as %q",
			len(onlyQuick), onlyQuick[:min(3, len(onlyQuick))], len(onlyFull), onlyFull[:min(3, len(onlyFull))])
	}
	describe := func(r *server.Recovery) string {
		return fmt.Sprint(r.Ends, r.Records, r.Transactions, r.UnknownPartitions)
	}
	if describe(quickFound) != describe(fullFound) {
		return fmt.Errorf("a quick recovery reports %s, and a full one %s", describe(quickFound), describe(fullFound))
	}
	return nil
}

func missingIn(sorted, wanted []string) []string {
	return slices.DeleteFunc(slices.Clone(wanted), func(row string) bool {
		_, found := slices.BinarySearch(sorted, row)
		return found
	})
}

// rowsAfterRecovery returns sorted descriptions. It leaves out the sums of segments, which a node also
// computes when it needs them.
func (c *Cluster) rowsAfterRecovery(node int32, full bool) (rows []string, found *server.Recovery, err error) {
	copied := vfs.NewMem()
	_, err = vfs.Clone(c.Disk(node).StartProcess(), copied, dataFolder, dataFolder)
	if c.Disk(node).Detach(); err == nil && full { // A recovery that follows an interrupted one trusts nothing.
		_, err = replication.BeginRecovery(copied, dataFolder, false)
	}
	if err != nil {
		return nil, nil, err
	}
	tier := c.tier.copy()
	if tier != nil {
		tier.instant = true
	}
	found, err = server.Recover(server.RecoverConfig{
		Data: dataFolder, Storage: copied, Tier: tierOf(storeClient{store: tier}), Accept: true,
		TakeOver: &server.TakeOver{Network: network.NewPipes().Host("copy")},
	})
	if err != nil {
		return nil, nil, err
	}
	if full && found.Quick {
		return nil, nil, errors.New("it has trusted the index")
	}
	dir := copied.PathJoin(dataFolder, "index")
	err = index.Dump(copied, dir, func(row index.Row) error {
		if row.Kind != "state" && row.Kind != "segment" {
			rows = append(rows, row.Kind+" "+row.Text)
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	db, err := index.Open(index.Config{FS: copied, Dir: dir})
	if err != nil {
		return nil, nil, err
	}
	for shard := range record.Shard(c.shards + 1) {
		state, scanError := db.Scan(shard, nil)
		for key, value := range state {
			if shard == record.Metadata || key[0] != kinds.RowSegment {
				rows = append(rows, fmt.Sprintf("state shard %d %c %x = %x", shard, key[0], key[1:], value))
			}
		}
		err = errors.Join(err, scanError())
	}
	slices.Sort(rows)
	return rows, found, errors.Join(err, db.Close())
}
