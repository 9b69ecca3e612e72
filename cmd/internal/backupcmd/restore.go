package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/shell"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// restoreGC is the garbage collector's headroom during a restore, in percent. The heap is a few large
// buffers, which cost almost nothing to mark, and the default would let it grow to twice their size.
const restoreGC = 20

type restoreReport struct {
	Point         string `json:"point"`
	Cluster       string `json:"cluster"` // that was backed up
	Data          string `json:"data"`
	Node          int32  `json:"node"`
	Topics        int    `json:"topics"`
	Partitions    int    `json:"partitions"`
	Bytes         int64  `json:"bytes"`
	ColdBytes     int64  `json:"coldBytes,omitempty"`
	LaterErasures int    `json:"laterErasures"`
	TakeOver      bool   `json:"takeOver"`
	Access        string `json:"access"`

	Revocations []server.Revocation `json:"revocations"` // after the point
	WithRevoked bool                `json:"withRevoked"` // They were not repeated.
	KeptAccess  []string            `json:"keptAccess"`  // although the newest point lacks it

	OldChains []string `json:"oldChains"` // They expire only if the new cluster backs up to their location.
}

// NewRestore returns the command 'stela restore'.
func NewRestore(g *cli.Globals) *cobra.Command {
	var request backups.Request
	var config server.RestoreConfig
	var takeOver, skipUnresolved bool
	cmd := &cobra.Command{
		Use:   "restore --from LOCATION --data DIRECTORY",
		Short: "Restore a backup, as of now or of an earlier time",
		Long: `Restore the newest point of a backup, or the last one at or before --at, into an
empty directory. It has all that was acknowledged before the printed time, and
whole transactions. Events that were erased since then are erased again. If a
restore is interrupted, the same command continues it.

The directory becomes the only node of a new cluster, which other nodes join with
empty directories. Retention is paused, so that old records do not expire before
you have seen them. The cold records of tiered topics go to --tier, which must be
empty; the old cluster's tier is not needed.

Access that was revoked since then stays revoked. The directory gets only the
users, permissions and delegation tokens that the backup's newest point still
has, with the newest passwords, and the command lists what it has changed. To
undo a mistaken revocation, add --with-revoked.

Add --take-over if the old nodes may return. They then stop when they find a node
of the new cluster at the address of one of theirs, and keep their data. A
take-over is refused while they have a leader. Leave the flag out for a drill.

` + backups.LocationHelp,
		Example: `  stela restore --from s3://backups/stela --data /var/lib/stela
  stela restore --from /var/backups/stela --at '2026-11-22 10:00' --data old
  stela restore --from s3://backups/stela --data /var/lib/stela --node 3 --take-over`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case request.Location == "" || config.Data == "":
				return command.Usagef("name the backup with --from, and an empty directory with --data")
			case cmd.Flag("at").Changed && request.At == "":
				return EmptyAt()
			case skipUnresolved && !takeOver:
				return command.Usagef("--skip-unresolved needs --take-over")
			case config.Node < 1:
				return command.Usagef("--node is %d; a node's number is 1 or more", config.Node)
			}
			request.Getenv, request.Progress = g.Getenv, g.Err
			config.Unerased = OnUnerased(g, cmd)
			if takeOver {
				config.TakeOver = &server.TakeOver{Certs: g.Certs, SkipUnresolved: skipUnresolved}
			}
			return restoreBackup(cmd.Context(), g, request, config)
		},
	}
	AddWithErased(cmd)
	flags := cmd.Flags()
	flags.StringVar(&request.Location, "from", "", "the backup's `location`")
	flags.StringVar(&request.At, "at", "", "restore the last point at or before this `time`: "+command.TimeHelp)
	flags.StringVar(&config.Data, "data", "", "the data `directory`, which must be empty or new")
	flags.StringVar(&config.Tier.Location, "tier", "", "an empty `location` for the new cluster's tier")
	flags.Int32Var(&config.Node, "node", server.DefaultNode, "the number of the node that will use the directory")
	flags.BoolVar(&config.WithRevoked, "with-revoked", false, "also bring back the users, passwords, ACLs and delegation tokens that were revoked after the point")
	flags.BoolVar(&takeOver, "take-over", false, "make the nodes of the old cluster stop when they return")
	flags.BoolVar(&skipUnresolved, "skip-unresolved", false, "with --take-over, take the old nodes for gone if their names cannot be looked up")
	command.MarkConfirmations(cmd, "with-revoked", "take-over", "skip-unresolved")
	return cmd
}

func restoreBackup(ctx context.Context, g *cli.Globals, request backups.Request, config server.RestoreConfig) (err error) {
	if config.Logger, err = command.NewLogger(g.Err, "warn", "text"); err != nil {
		return err
	}
	if config.Tier, err = backups.OpenTier(config.Tier.Location, g.Getenv); err != nil {
		return err
	}
	if _, isSet := g.Getenv("GOGC"); !isSet {
		defer debug.SetGCPercent(debug.SetGCPercent(restoreGC))
	}
	from, restored, err := request.Restore(ctx, config)
	if err != nil {
		return err
	}
	r := restoreReport{
		Point: backup.FormatTime(from.Time), Cluster: from.Cluster, Data: config.Data, Node: config.Node,
		Topics: restored.Topics, Partitions: restored.Partitions, Bytes: from.Size(), LaterErasures: restored.LaterErasures,
		ColdBytes: restored.ColdBytes, TakeOver: config.TakeOver != nil, Access: describeAccess(restored, config.WithRevoked),
		Revocations: append([]server.Revocation{}, restored.Revocations...), WithRevoked: config.WithRevoked,
		KeptAccess: append([]string{}, restored.KeptAccess...), OldChains: append([]string{}, from.OldChains()...),
	}
	t := &command.Table{}
	t.Add("point", r.Point)
	t.Add("of cluster", r.Cluster)
	t.Add("topics", r.Topics)
	t.Add("size", backups.Bytes(r.Bytes))
	flags := ""
	if config.Tier.Store != nil {
		flags = " --tier " + shell.Argument(config.Tier.Location)
		t.Add("in the tier", backups.Bytes(r.ColdBytes))
	}
	t.Add("later erasures", r.LaterErasures)
	t.Add("access", r.Access)
	for _, revocation := range r.Revocations {
		if r.WithRevoked {
			revocation.Action = "not " + revocation.Action
		}
		t.Add(revocation.Action, revocation.What)
	}
	if len(r.KeptAccess) > 0 {
		t.Add("check", "the newest cluster came from an earlier point and lacks the access below; if you have revoked any of it there, revoke it again before clients can connect")
	}
	for _, what := range r.KeptAccess {
		t.Add("kept", what)
	}
	if r.TakeOver {
		flags += " --raft " + cmp.Or(from.Addresses[r.Node], "ADDRESS_OF_AN_OLD_NODE")
		t.Add("take-over", fmt.Sprintf("the old nodes stop when they reach this node at the --raft address of their node %d, and keep their data; until then they may take writes", r.Node))
	} else {
		t.Add("take-over", "no; if this node replaces a cluster whose nodes may return, restore with --take-over, so that they stop instead of this node")
	}
	// A container's node may well run as root, so this is advice and not a refusal.
	if os.Geteuid() == 0 {
		t.Add("owner", "root; if the node runs as another user, first run 'chown -R USER:' on the data directory, and on the tier if it is a directory")
	}
	t.Add("next", fmt.Sprintf("stela serve --node %d --data %s%s, with your usual flags for TLS and logins", r.Node, shell.Argument(r.Data), flags))
	t.Add("then", "stela cluster config set log.retention.paused=false -b ADDRESS_OF_THAT_NODE")
	if len(r.OldChains) > 0 {
		t.Add("in a drill", "keep the old backup, and give this node another --backup location or none")
		t.Add("otherwise", "the old chains keep erased data, and expire only if they end at this point and the new cluster "+
			"backs up to their location; delete the others once you no longer need their restore points")
	}
	for _, chain := range r.OldChains {
		t.Add("to delete it", "stela backup forget "+shell.Argument(backups.WithChain(request.Location, chain))+" --delete")
	}
	return g.Print(r, t)
}

// describeAccess says up to when the restored access has the revocations.
func describeAccess(restored *server.Restored, withRevoked bool) string {
	if withRevoked {
		return "as at the point; before clients can connect, repeat the later revocations that were no mistake"
	}
	text := "only what the newest point grants"
	if len(restored.KeptAccess) > 0 {
		text += `, and the lines marked "kept"`
	}
	text += "; repeat the revocations that came after " + backup.FormatTime(restored.NewestPoint)
	if len(restored.Revocations) > 0 {
		text += "; --with-revoked leaves out the changes below"
	}
	return text
}

// EmptyAt is the error for an --at that may have come from a variable that is not set.
func EmptyAt() error {
	return command.Usagef("--at is empty; leave it out to restore the newest point")
}
