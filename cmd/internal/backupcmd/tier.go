package backupcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/tier"
)

type tierVerify struct {
	*cli.Globals

	quick, withErased bool
	backup, location  string
}

type tierReport struct {
	Slices       int         `json:"slices"`
	Bytes        int64       `json:"bytes"`
	Owner        string      `json:"owner"`
	OwnerMissing bool        `json:"ownerMissing"`
	Lost         []tier.Loss `json:"lost"`
	Repaired     int         `json:"repaired"`
}

// NewTier returns the command 'stela tier'.
func NewTier(g *cli.Globals) *cobra.Command {
	v := &tierVerify{Globals: g}
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Check every slice in the tier, and repair it from a backup",
		Long: `Make the node at --http read every slice of its cluster and check all checksums.
It needs Alter on the cluster. The exit status is 1 if a slice stays damaged or
missing.

With --repair-from, this command copies such slices from a backup to --tier. If
that is a directory, run it as the nodes' user.

` + backups.LocationHelp,
		Example: `  stela tier verify
  stela tier verify --repair-from s3://backups/stela --tier s3://cold/stela`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			named := v.withErased || cmd.Flag("repair-from").Changed || command.SourceOf(cmd.Flag("tier")) == command.CommandLine
			if named && (v.backup == "" || v.location == "") {
				return command.Usagef("a repair needs both --repair-from and --tier; a check needs neither, because the node knows its tier")
			}
			return v.run(cmd.Context())
		},
	}
	cmd.Flags().BoolVar(&v.quick, "quick", false, "read only the end of each slice, which does not find damaged records")
	cmd.Flags().StringVar(&v.backup, "repair-from", "", "the `location` of a backup with copies of the slices")
	cmd.Flags().StringVar(&v.location, "tier", "", "the `location` of the nodes' tier, for a repair")
	cmd.Flags().BoolVar(&v.withErased, withErasedFlag, false, "also repair rewritten slices, which brings back the events that a copy of the cluster has erased")
	command.MarkConfirmations(cmd, withErasedFlag)
	return cli.NewParent("tier", "Check and repair the records in a bucket or a shared directory", cmd, newTierAdopt(g), newTierDiscard(g))
}

func (v *tierVerify) run(ctx context.Context) error {
	progress := backups.StartProgress(v.Err, "checking")
	report, err := v.checkAndRepair(ctx, progress)
	if progress.Stop(); err != nil {
		return err
	}
	if err := v.Print(report, report.tables()...); err != nil || report.problems() == 0 {
		return err
	}
	hint := "check that the nodes' --tier is right and mounted, and then repair it with --repair-from BACKUP --tier LOCATION, or go on without the slices with 'stela tier adopt --accept-loss'"
	if slices.ContainsFunc(report.Lost, func(l tier.Loss) bool { return l.Problem == tier.ProblemRewritten }) {
		hint = "a copy or a lost state of this cluster has rewritten slices for an erasure; the nodes use the new ones within two minutes after 'stela tier adopt'; to undo that erasure instead, repair with --with-erased"
	} else if v.backup != "" && report.OwnerMissing {
		hint = "the node does not see what was copied to --tier; check that both name the same location, and delete a stray copy, which no erasure reaches"
	} else if v.backup != "" {
		hint = "check --tier or try another backup; a backup may also have the records without their slices, so try 'stela topic restore' before you give them up"
	}
	return command.WithHint(errors.New("the tier has missing or damaged objects"), "%s", hint)
}

func (v *tierVerify) checkAndRepair(ctx context.Context, progress *backups.Progress) (*tierReport, error) {
	if v.backup == "" {
		return v.check(ctx, progress, v.quick)
	}
	parent, _ := backups.SplitChain(v.backup)
	from, err := backups.Open(parent, v.Getenv)
	to, tierErr := backups.Open(v.location, v.Getenv)
	if err := cmp.Or(err, tierErr); err != nil {
		return nil, err
	}
	if blob.Overlap(from, to) {
		return nil, command.Usagef("--tier and --repair-from overlap; name the location that the nodes have as --tier")
	}
	if chains, err := backup.List(ctx, from); err != nil || len(chains) == 0 {
		return nil, cmp.Or(backups.Explain(err), noBackup(v.backup))
	}
	before, err := v.check(ctx, progress, v.quick)
	if err != nil || before.problems() == 0 {
		return before, err
	}
	if err := before.repair(ctx, progress, from, to, v.withErased); err != nil {
		return nil, backups.Explain(err)
	}
	// Only the node can tell that the objects have reached its location.
	after, err := v.check(ctx, progress, v.quick || !slices.ContainsFunc(before.Lost, func(l tier.Loss) bool { return l.Problem != "missing" }))
	if err == nil {
		after.Repaired = max(0, before.problems()-after.problems())
	}
	return after, err
}

func (v *tierVerify) check(ctx context.Context, progress *backups.Progress, quick bool) (*tierReport, error) {
	api, err := v.NodeAPI()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	response, err := api.SendToAny(ctx, http.MethodGet, "/v1/tier/verification?quick="+strconv.FormatBool(quick))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	for lines, lost := json.NewDecoder(response.Body), []tier.Loss{}; ; {
		var line tier.Verification
		switch err := lines.Decode(&line); {
		case err != nil:
			return nil, command.WithHint(fmt.Errorf("the node did not finish the check: %w", err), "run the command again")
		case line.Error != "":
			return nil, errors.New(line.Error)
		case line.Done:
			slices.SortFunc(lost, func(a, b tier.Loss) int { return cmp.Compare(a.Key, b.Key) })
			return &tierReport{Slices: line.Slices, Bytes: line.Bytes, Owner: line.ID, OwnerMissing: line.OwnerMissing, Lost: lost}, nil
		case line.Loss != nil:
			lost = append(lost, *line.Loss)
		}
		progress.Set("checking", line.Bytes, line.TotalBytes)
	}
}

// repair stores the lost objects of which a backup has an intact copy.
func (r *tierReport) repair(ctx context.Context, progress *backups.Progress, from, to blob.Store, withErased bool) error {
	err := tier.CheckOwner(ctx, to, r.Owner)
	if r.OwnerMissing && errors.Is(err, blob.ErrNotFound) {
		err = tier.CheckRemains(ctx, to)
	}
	if err != nil {
		return err
	}
	var done int64
	for _, loss := range r.Lost {
		if loss.Problem == tier.ProblemRewritten && !withErased {
			continue
		}
		progress.Set("repairing", done, 0)
		object, err := backup.FindSlice(ctx, from, loss.Key)
		if err == nil {
			err = to.Put(ctx, loss.Key, object)
		}
		if done += int64(len(object)); err != nil && !errors.Is(err, backup.ErrDamaged) {
			return err
		}
	}
	if !r.OwnerMissing {
		return nil
	}
	return tier.PutOwner(ctx, to, r.Owner)
}

func (r *tierReport) problems() int {
	if r.OwnerMissing {
		return len(r.Lost) + 1
	}
	return len(r.Lost)
}

func (r *tierReport) tables() []*command.Table {
	head := &command.Table{}
	head.Add("slices", fmt.Sprintf("%d, %s", r.Slices, backups.Bytes(r.Bytes)))
	head.Add("problems", r.problems())
	if r.Repaired > 0 {
		head.Add("repaired", r.Repaired)
	}
	if r.OwnerMissing {
		head.Add("missing", "owners/"+r.Owner)
	}
	if len(r.Lost) == 0 {
		return []*command.Table{head}
	}
	rows := &command.Table{Header: []string{"TOPIC", "PARTITION", "FROM", "TO", "PROBLEM", "OBJECT"}}
	for _, l := range r.Lost {
		rows.Add(l.Topic, l.Partition, l.First, l.Last, l.Problem, l.Key)
	}
	return []*command.Table{head, rows}
}
