package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/tier"
)

// NewBackup returns the command 'stela backup'.
func NewBackup(g *cli.Globals) *cobra.Command {
	return cli.NewParent("backup", "Create, list, verify and delete backups of a running cluster",
		newBackupCreate(g), newBackupList(g), newBackupVerify(g), newBackupForget(g), newBackupAdopt(g))
}

func newBackupCreate(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:   "create LOCATION",
		Short: "Copy a running cluster, as of one instant",
		Long: `Copy a running cluster, as of one instant, with its users, ACLs, groups and
queues. The node at --http sends the data, and this command stores it beside the
backups that the location has. It needs Alter on the cluster.

For a backup that is never more than 30 seconds old, start the nodes with
'stela serve --backup LOCATION' instead.

` + backups.LocationHelp,
		Example: `  stela backup create /var/backups/stela
  stela backup create s3://backups/stela --http a:9644`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return createBackup(cmd.Context(), g, args[0]) },
	}
}

func createBackup(ctx context.Context, g *cli.Globals, location string) error {
	if parent, chain := backups.SplitChain(location); chain != "" {
		return command.Usagef("the location is the directory of one chain; name %s", parent)
	}
	store, err := backups.Open(location, g.Getenv)
	if err != nil {
		return err
	}
	api, err := g.NodeAPI()
	if err != nil {
		return err
	}
	defer api.Close()
	progress := backups.StartProgress(g.Err, "backing up")
	chain, point, err := func() (string, *backup.Point, error) {
		defer progress.Stop()
		response, err := api.SendToAny(ctx, http.MethodGet, "/v1/backup")
		if err != nil {
			return "", nil, err
		}
		defer response.Body.Close()
		if err := tier.CheckOutside(ctx, store); err != nil {
			return "", nil, backups.Explain(err)
		}
		total, _ := strconv.ParseInt(response.Header.Get("Estimated-Length"), 10, 64) // 0 says that it is unknown.
		chain, point, err := backup.StoreArchive(ctx, store, response.Body, func(done int64) { progress.Set("backing up", done, total) })
		if _, isLocal := errors.AsType[*fs.PathError](err); isLocal {
			err = command.WithHint(err, "check the directory and its free space")
		} else if err = backups.Explain(err); err != nil && !command.HasHint(err) {
			err = command.WithHint(err, "the backup is unfinished and cannot be restored; run the command again")
		}
		return chain, point, err
	}()
	if err != nil {
		return err
	}
	result := struct {
		Chain   string `json:"chain"`
		Cluster string `json:"cluster"`
		Point   string `json:"point"`
		Bytes   int64  `json:"bytes"`
	}{chain, point.Cluster, backup.FormatTime(point.Time), point.Bytes + point.SliceBytes}
	t := &command.Table{}
	t.Add("chain", result.Chain)
	t.Add("cluster", result.Cluster)
	t.Add("point", result.Point)
	t.Add("size", backups.Bytes(result.Bytes))
	return g.Print(result, t)
}

type listedChain struct {
	Chain      string   `json:"chain"`
	Cluster    string   `json:"cluster"`
	Continuous bool     `json:"continuous"`
	Expired    bool     `json:"expired,omitempty"`
	Damaged    bool     `json:"damaged,omitempty"`
	Abandoned  bool     `json:"abandoned,omitempty"`
	From       string   `json:"from,omitempty"`
	To         string   `json:"to,omitempty"`
	Count      int      `json:"count"`
	Bytes      int64    `json:"bytes"`
	Points     []string `json:"points,omitempty"`
}

func newBackupList(g *cli.Globals) *cobra.Command {
	var points bool
	cmd := &cobra.Command{
		Use:   "list LOCATION",
		Short: "Show the times that a backup can restore",
		Long: `Show the chains at a location. A chain is a full backup, which a continuous
backup extends by a restore point every ten seconds unless nothing has changed.
An abandoned chain belongs to a cluster that has stopped, and never expires.

` + backups.LocationHelp,
		Example: `  stela backup list s3://backups/stela
  stela backup list /var/backups/stela --points`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return listBackups(cmd.Context(), g, args[0], points) },
	}
	cmd.Flags().BoolVar(&points, "points", false, "list every restore point")
	return cmd
}

func listBackups(ctx context.Context, g *cli.Globals, location string, withPoints bool) error {
	store, err := backups.Open(location, g.Getenv)
	if err != nil {
		return err
	}
	progress := backups.StartProgress(g.Err, "reading "+location)
	var abandoned []string
	chains, err := backup.List(ctx, store)
	if err == nil {
		abandoned, err = backup.ListAbandoned(ctx, store, time.Now())
	}
	progress.Stop()
	if err != nil {
		return backups.Explain(err)
	}
	if len(chains) == 0 {
		return noBackup(location)
	}
	var listed []listedChain
	t := &command.Table{Header: []string{"CHAIN", "CLUSTER", "KIND", "FROM", "TO", "POINTS", "SIZE"}}
	all := &command.Table{Header: []string{"POINT", "CHAIN"}}
	for _, c := range chains {
		l, kind := listedChain{Chain: c.Name, Cluster: c.Cluster, Continuous: c.Continuous, Count: len(c.Points), Bytes: c.Bytes}, "unfinished"
		if l.Count > 0 {
			l.From, l.To = backup.FormatTime(c.Points[0]), backup.FormatTime(c.Points[l.Count-1])
			kind = map[bool]string{true: "continuous", false: "single"}[c.Continuous]
			if l.Damaged = c.Damaged; l.Damaged {
				kind = "damaged"
			}
		} else if c.Expired {
			l.Expired, kind = true, "expired"
		}
		if slices.Contains(abandoned, c.Name) {
			l.Abandoned = true
			if l.Count > 0 && !l.Damaged {
				kind = "abandoned"
			}
		}
		for i := 0; withPoints && i < l.Count; i++ {
			l.Points = append(l.Points, backup.FormatTime(c.Points[i]))
			all.Add(l.Points[i], c.Name)
		}
		listed = append(listed, l)
		t.Add(l.Chain, fmt.Sprintf("%.8s", l.Cluster), kind, l.From, l.To, l.Count, backups.Bytes(l.Bytes))
	}
	if withPoints {
		t = all
	}
	return g.Print(listed, t)
}

func noBackup(location string) error {
	return command.WithHint(errors.New("no backup is stored at "+location), "check the location, or run 'stela backup create'")
}
