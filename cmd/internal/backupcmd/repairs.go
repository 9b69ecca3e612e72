package backupcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/tier"
)

func newTierAdopt(g *cli.Globals) *cobra.Command {
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "adopt",
		Short: "Declare that the nodes' tier belongs to this cluster alone",
		Long: `Declare that the nodes' --tier is the right location, and that no other cluster
needs it. Run it when the health asks for it, such as after a recovery or a
rollback of the disks. It needs Alter on the cluster.

The nodes then delete the slices that this cluster does not know, once
--tier-grace has passed. Never run it on a copy whose original you still need.`,
		Example: `  stela tier adopt
  stela tier adopt --accept-loss`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var done tier.Adoption
			if err := requestRepair(cmd.Context(), g, http.MethodPut, fmt.Sprint("/v1/tier/adoption?acceptLoss=", acceptLoss), &done); err != nil {
				return err
			}
			t := &command.Table{}
			t.Add("claimed again", done.Claimed)
			t.Add("removed marks", done.RemovedMarks)
			t.Add("accepted losses", done.AcceptedLosses)
			t.Add("next", "uploads, deletions and erasures go on within two minutes")
			return g.Print(done, t)
		},
	}
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "use the location although it lacks slices, whose records stay unreadable")
	command.MarkConfirmations(cmd, "accept-loss")
	return cmd
}

func newTierDiscard(g *cli.Globals) *cobra.Command {
	return g.AddYes(&cobra.Command{
		Use:   "discard OBJECT",
		Short: "Delete a damaged slice that no backup can repair",
		Long: `Delete an object that 'stela tier verify' lists as damaged, including its intact
records. 'stela recover' then counts the slice as lost, and keeps the rest of its
topic. The node rejects an intact slice. It needs Alter on the cluster.`,
		Example: `  stela tier discard shard-001/7/00000000000000000000-5f0c2a9e41d7b368.events`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return command.Usagef("the object's name is empty; copy it from 'stela tier verify'")
			}
			if g.Asks() {
				if err := g.ConfirmLosses(cmd.Context(), []string{"this deletes all records of " + args[0] + ", including the intact ones"}); err != nil {
					return err
				}
			}
			var done map[string]string
			if err := requestRepair(cmd.Context(), g, http.MethodDelete, "/v1/tier/slices/"+url.PathEscape(args[0]), &done); err != nil {
				return err
			}
			t := &command.Table{}
			t.Add("discarded", args[0])
			return g.Print(done, t)
		},
	})
}

func newBackupAdopt(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:   "adopt",
		Short: "Continue the backup in a directory that was emptied or replaced",
		Long: `Let the nodes back up to their --backup directory, although it lacks what they
have stored there. Until then they take it for a mount point whose file system is
missing. It needs Alter on the cluster.`,
		Example: `  stela backup adopt --http a:9644`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var done map[string]bool
			if err := requestRepair(cmd.Context(), g, http.MethodPut, "/v1/backup/adoption", &done); err != nil {
				return err
			}
			t := &command.Table{}
			t.Add("location", map[bool]string{true: "adopted", false: "already in use"}[done["adopted"]])
			return g.Print(done, t)
		},
	}
}

func newBackupForget(g *cli.Globals) *cobra.Command {
	var f backup.Forgetting
	cmd := &cobra.Command{
		Use:   "forget [LOCATION/]CHAIN",
		Short: "Give up a chain that was moved away, or delete one",
		Long: `Give up a chain that has left its location, so that the copies of tiered records
that only it needs can expire. With --delete, delete a chain that is still there.
Its erasures stay while an older chain needs them.

For a CHAIN alone, the node at --http acts in its --backup, which needs Alter on
the cluster. With a LOCATION, this command acts itself and needs no node.

` + backups.LocationHelp,
		Example: `  stela backup forget 20261122T100000.000Z-k3xq7m2a
  stela backup forget /var/backups/stela/20261122T100000.000Z-k3xq7m2a --delete`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			done, err := forgetChain(cmd.Context(), g, args[0], f)
			if err != nil {
				return err
			}
			t := &command.Table{}
			t.Add(map[bool]string{true: "deleted", false: "forgotten"}[done.Deleted], done.Chain)
			if done.KeptErasures {
				t.Add("kept", "its erasures, which older chains need")
			}
			if done.KeptSlices {
				t.Add("kept", "the copies of tiered records; if no cluster backs up here any more, repeat the command with --with-slices")
			}
			return g.Print(done, t)
		},
	}
	cmd.Flags().BoolVar(&f.Delete, "delete", false, "delete the chain with its restore points, if it is still in the location")
	cmd.Flags().BoolVar(&f.WithErased, withErasedFlag, false, "delete its erasures too, so that older chains may restore those events")
	cmd.Flags().BoolVar(&f.WithSlices, "with-slices", false, "delete the copies of tiered records that no chain needs, where no cluster backs up any more")
	command.MarkConfirmations(cmd, "delete", withErasedFlag, "with-slices")
	return g.AddYes(cmd)
}

func lossesOfForgetting(f backup.Forgetting) (losses []string) {
	if f.Delete {
		losses = append(losses, "this deletes chain "+f.Chain+" with all its restore points")
	}
	if f.WithSlices {
		losses = append(losses, "this deletes the copies of tiered records that no other chain needs")
	}
	return losses
}

func forgetChain(ctx context.Context, g *cli.Globals, name string, f backup.Forgetting) (done backup.Forgotten, err error) {
	location, chain := backups.SplitChain(name)
	switch f.Chain = chain; {
	case chain == "":
		return done, command.Usagef("%q does not end with the name of a chain; 'stela backup list' shows the names", name)
	case location == "." && f.WithSlices:
		return done, command.Usagef("--with-slices needs LOCATION/CHAIN; in their own --backup, the nodes delete unneeded copies by themselves")
	case g.Asks():
		if err := g.ConfirmLosses(ctx, lossesOfForgetting(f)); err != nil {
			return done, err
		}
	}
	if location == "." {
		err := requestRepair(ctx, g, http.MethodDelete, fmt.Sprintf("/v1/backup/chains/%s?delete=%t&withErased=%t", chain, f.Delete, f.WithErased), &done)
		return done, err
	}
	store, err := backups.Open(location, g.Getenv)
	if err != nil {
		return done, err
	}
	defer backups.StartProgress(g.Err, "forgetting "+chain).Stop()
	done, err = backup.Forget(ctx, store, f)
	return done, backups.Explain(err)
}

// requestRepair repeats a request for as long as the node runs out of time, because a chain can have many objects.
func requestRepair(ctx context.Context, g *cli.Globals, method, path string, result any) error {
	api, err := g.NodeAPI()
	if err != nil {
		return err
	}
	defer api.Close()
	defer backups.StartProgress(g.Err, "waiting for the node's store").Stop()
	for {
		response, err := api.SendToAny(ctx, method, path)
		if err == nil {
			return errors.Join(json.NewDecoder(response.Body).Decode(result), response.Body.Close())
		}
		if status, ok := errors.AsType[*client.StatusError](err); !ok || status.Kind != "outcome-unknown" {
			return err
		}
	}
}
