package backupcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/backup"
)

type backupVerify struct {
	*cli.Globals
	at, scratch string
	repairFrom  string
	noRestore   bool
}

type backupVerification struct {
	Chains   int      `json:"chains"`
	Points   int      `json:"points"`
	Objects  int      `json:"objects"`
	Bytes    int64    `json:"bytes"`
	Problems []string `json:"problems"`
	Repaired int      `json:"repaired,omitempty"`
	Restored string   `json:"restored,omitempty"` // the point of the test restore
}

func newBackupVerify(g *cli.Globals) *cobra.Command {
	v := &backupVerify{Globals: g}
	cmd := &cobra.Command{
		Use:   "verify LOCATION",
		Short: "Check every object of a backup, and run a test restore",
		Long: `Read every object at a location, check its checksum and those of its batches,
and check that each restore point has all its objects. Then restore the newest
point into a scratch directory, which needs room for the data and is deleted
afterwards. The exit status is 1 if anything is damaged or missing.

` + backups.LocationHelp,
		Example: `  stela backup verify s3://backups/stela --scratch /mnt/large
  stela backup verify /var/backups/stela --no-restore`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(cli.OnlyOne(cmd, "no-restore", "at"), cli.OnlyOne(cmd, "no-restore", "scratch")); err != nil {
				return err
			}
			if cmd.Flag("at").Changed && v.at == "" {
				return EmptyAt()
			}
			return v.run(cmd.Context(), args[0])
		},
	}
	cmd.Flags().StringVar(&v.at, "at", "", "restore the last point at or before this `time`: "+command.TimeHelp)
	cmd.Flags().StringVar(&v.scratch, "scratch", "", "the `directory` below which to restore (default the temporary directory)")
	cmd.Flags().BoolVar(&v.noRestore, "no-restore", false, "only check the objects")
	cmd.Flags().StringVar(&v.repairFrom, "repair-from", "", "replace missing and damaged copies of slices from the tier at this `location`")
	return cmd
}

// check verifies the objects, and repairs those that --repair-from has.
func (v *backupVerify) check(ctx context.Context, location string) (found *backup.Verification, repaired int, err error) {
	location, chain := backups.SplitChain(location)
	store, err := backups.Open(location, v.Getenv)
	var cold blob.Store
	if err == nil && v.repairFrom != "" {
		cold, err = backups.Open(v.repairFrom, v.Getenv)
	}
	if err != nil {
		return nil, 0, err
	}
	progress := backups.StartProgress(v.Err, "checking")
	defer progress.Stop()
	found, err = backup.VerifyChain(ctx, store, chain, func(done, total int64) { progress.Set("checking", done, total) })
	if err == nil && cold != nil {
		progress.Set("repairing", 0, 0)
		repaired, err = found.RepairCopies(ctx, store, cold)
	}
	return found, repaired, backups.Explain(err)
}

func (v *backupVerify) run(ctx context.Context, location string) error {
	found, repaired, err := v.check(ctx, location)
	if err != nil {
		return err
	}
	if found.Chains == 0 {
		return noBackup(location)
	}
	result := backupVerification{Chains: found.Chains, Points: found.Points, Objects: found.Objects, Bytes: found.Bytes, Problems: append([]string{}, found.Problems...)}
	t := &command.Table{}
	t.Add("chains", result.Chains)
	t.Add("points", result.Points)
	t.Add("objects", fmt.Sprintf("%d, %s", result.Objects, backups.Bytes(result.Bytes)))
	if result.Repaired = repaired; v.repairFrom != "" {
		t.Add("repaired", repaired)
	}
	for _, problem := range result.Problems {
		t.Add("problem", problem)
	}
	if len(result.Problems) == 0 && !v.noRestore {
		_, point, remove, err := backups.Request{Location: location, At: v.at, Getenv: v.Getenv, Progress: v.Err}.RestoreScratch(ctx, v.scratch)
		if err != nil {
			return fmt.Errorf("test restore: %w", err)
		}
		remove()
		result.Restored = backup.FormatTime(point.Time)
		t.Add("test restore", result.Restored+" works")
	}
	if err := v.Print(result, t); err != nil || len(result.Problems) == 0 {
		return err
	}
	return command.WithHint(backup.ErrDamaged, "put the objects back, or delete their chain with 'stela backup forget LOCATION/CHAIN --delete' so that the nodes start a new one; for those in slices/, keep the chains and name the tier with --repair-from")
}
