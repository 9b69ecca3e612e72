package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/offline"
)

const fromBackupHelp = `--from-backup restores the newest point of a backup, or the last one at or before
--at, into a temporary directory below $TMPDIR and reads that.

` + backups.LocationHelp

// offlineFlags name a log that is read without a cluster.
type offlineFlags struct {
	fromDisk, fromBackup, at, tier string
}

func (o *offlineFlags) declare(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&o.fromDisk, "from-disk", "", "data `directory` of a node that is not running")
	flags.StringVar(&o.tier, "tier", "", "with --from-disk, the `location` of the node's tier")
	flags.StringVar(&o.fromBackup, "from-backup", "", "`location` of a backup")
	flags.StringVar(&o.at, "at", "", "with --from-backup, use the last point at or before this `time`: "+command.TimeHelp)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		for _, name := range []string{"from-backup", "at"} { // The value may come from a variable that is not set.
			if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
				return command.Usagef("--%s is empty; give a value or leave it out", name)
			}
		}
		switch {
		case o.fromDisk != "" && o.fromBackup != "":
			return command.Usagef("--from-disk and --from-backup both name the log; give one of them")
		case o.tier != "" && o.fromDisk == "":
			return command.Usagef("--tier goes with --from-disk; a cluster and a backup find their cold records without it")
		case o.at != "" && o.fromBackup == "":
			return command.Usagef("--at chooses a point of a backup; name the backup with --from-backup")
		}
		return nil
	}
}

func (o *offlineFlags) isOffline() bool { return o.fromDisk != "" || o.fromBackup != "" }

// openOffline opens the directory, or restores the backup into a temporary one. The caller closes the result.
func (o *offlineFlags) openOffline(ctx context.Context, t terminal) (*disk, error) {
	if o.fromBackup == "" {
		cold, err := backups.OpenTier(o.tier, t.Getenv)
		if err != nil {
			return nil, err
		}
		return openDisk(offline.Config{Dir: o.fromDisk, Tier: cold.Store})
	}
	request := backups.Request{Location: o.fromBackup, At: o.at, Getenv: t.Getenv, Progress: t.Err}
	files, point, remove, err := request.RestoreScratch(ctx, "")
	if err != nil {
		return nil, err
	}
	d, err := openDisk(files)
	if err != nil {
		remove()
		return nil, err
	}
	d.point, d.remove = backup.FormatTime(point.Time), remove
	return d, nil
}
