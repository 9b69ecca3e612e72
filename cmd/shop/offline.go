package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
)

const fromBackupHelp = `--from-backup restores the newest point of a backup, or the last one at or before
--at, into a temporary directory below $TMPDIR and reads that.

` + backups.LocationHelp

// offlineFlags name a log that is read without a cluster.
type offlineFlags struct {
	fromDisk, fromBackup, at string
}

func (o *offlineFlags) declare(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&o.fromDisk, "from-disk", "", "data `directory` of a node that is not running")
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
		return openDisk(o.fromDisk)
	}
	request := backups.Request{Location: o.fromBackup, At: o.at, Getenv: t.Getenv, Progress: t.Err}
	dir, point, remove, err := request.RestoreScratch(ctx, "")
	if err != nil {
		return nil, err
	}
	d, err := openDisk(dir)
	if err != nil {
		remove()
		return nil, err
	}
	d.point, d.remove = backup.FormatTime(point.Time), remove
	return d, nil
}
