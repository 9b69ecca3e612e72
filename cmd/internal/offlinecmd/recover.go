package offlinecmd

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/servecmd"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
)

type recoverReport struct {
	Data     string          `json:"data"`
	Tier     string          `json:"tier,omitempty"`
	Node     int32           `json:"node"`
	Cluster  bool            `json:"cluster"`
	Missing  []string        `json:"missing"`
	Damaged  []string        `json:"damaged"`
	Lost     []recoverRecord `json:"lost"`
	Accepted bool            `json:"accepted"`

	Corrected         []string             `json:"corrected"` // a subset of Damaged
	Transactions      []recoverTransaction `json:"transactions"`
	UnknownPartitions int                  `json:"unknownPartitions"`
	Newest            time.Time            `json:"newestRecord,omitzero"`

	NewestByShard map[record.Shard]time.Time `json:"newestRecordByShard,omitempty"`

	TakeOver   bool                       `json:"takeOver"`
	Quick      bool                       `json:"quick"`
	Superseded []string                   `json:"superseded,omitempty"` // clusters
	WasFenced  bool                       `json:"wasFenced,omitempty"`
	Ends       map[string][]record.Offset `json:"ends,omitempty"` // after a take-over
}

type recoverRecord struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Records   int64  `json:"records"`
}

type recoverFlags struct {
	data, tier                                            string
	accept, takeOver, skipUnresolved, liftFence, setAside bool
}

// NewRecover returns the command 'stela recover'.
func NewRecover(g *cli.Globals) *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Show what a stopped node has lost, or accept the loss",
		Long: `Show what a stopped node has lost. With --accept-loss, the missing data is
permanently abandoned, and the node continues with the data that it has.

Two situations need this command:
- A single node does not start because data is missing from its directory.
- A majority of the disks are lost. The cluster waits, because some records may
  have existed only on those disks. Recover the node with the newest data and
  start it at its usual address. Then start the others with empty directories
  and --join with this node's --raft address, and they catch up.

Add --take-over if the other nodes may return, as after the loss of a region.
They then stop when they find this node at its usual address, and keep their
data. A take-over is quick if the directory is whole. It is refused, as is the
node's first start, while the others have a leader. Leave the flag out for a
drill on a copy.

A fenced node is not recovered; 'stela salvage' exports its last writes. If the
take-over was a mistake, stop the new cluster, run --lift-fence on the fenced
nodes, and start them. Salvage the new nodes too, which then join with --join.

The command also lists the transactions that the recovery ends, and the torn
ones: committed transactions that may have lost some of their records. Except
in a quick take-over, it reads the whole log, and lists the damaged places.

As long as a majority of the nodes have their data, the cluster repairs the
others automatically. Before accepting a loss, copy the directory if you have
the space.`,
		Example: `  stela recover --data /var/lib/stela
  stela recover --data /var/lib/stela --accept-loss
  stela recover --data /var/lib/stela --accept-loss --take-over
  stela recover --data /var/lib/stela --lift-fence
  stela recover --data /var/lib/stela --set-aside`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return f.run(g) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.data, "data", server.DefaultData, "the stopped node's data `directory`")
	flags.StringVar(&f.tier, "tier", "", "the `location` of the node's tier, if it has one; slices that are missing there count as lost")
	flags.BoolVar(&f.accept, "accept-loss", false, "accept the missing data as lost, and update the data directory")
	flags.BoolVar(&f.takeOver, "take-over", false, "make the other nodes stop when they return, and skip the search for damage if the directory is whole")
	flags.BoolVar(&f.skipUnresolved, "skip-unresolved", false, "with --take-over, take the other nodes for gone if their names cannot be looked up")
	flags.BoolVar(&f.liftFence, "lift-fence", false, "let a fenced node start again in its former cluster; with --take-over, replace the cluster that has fenced it")
	flags.BoolVar(&f.setAside, "set-aside", false, "move the node's data to a subdirectory, so that the node can start with --join")
	command.MarkConfirmations(cmd, "accept-loss", "take-over", "skip-unresolved", "lift-fence", "set-aside")
	return cmd
}

func (f *recoverFlags) run(g *cli.Globals) error {
	result := &command.Table{}
	switch {
	case f.skipUnresolved && !f.takeOver:
		return command.Usagef("--skip-unresolved needs --take-over")
	case f.setAside && (f.accept || f.takeOver || f.liftFence):
		return command.Usagef("--set-aside gives the data up, so it cannot be used with --accept-loss, --take-over or --lift-fence")
	case f.liftFence && f.accept != f.takeOver:
		return command.Usagef("use --lift-fence alone after a mistaken take-over, or with both --accept-loss and --take-over if the new cluster is lost")
	case f.setAside:
		path, err := server.SetAside(nil, f.data)
		if err != nil {
			return err
		}
		result.Add("set aside", path+"; delete it when you no longer need it, because erasures do not reach it")
		result.Add("next", "start the node with --join and the --raft address of a node of the running cluster")
		return g.Print(map[string]string{"data": f.data, "setAside": path}, result)
	case f.liftFence && !f.takeOver:
		if err := server.LiftFence(nil, f.data); err != nil {
			return err
		}
		result.Add("fence", "lifted")
		result.Add("next", "start the node with its old flags; it is fenced again unless you have stopped the cluster that took over")
		return g.Print(map[string]any{"data": f.data, "fenceLifted": true}, result)
	}
	return f.recoverFolder(g)
}

func (f *recoverFlags) recoverFolder(g *cli.Globals) error {
	data, location, accept, takeOver := f.data, f.tier, f.accept, f.takeOver
	if accept {
		if err := checkOwner(data, os.Geteuid()); err != nil {
			return err
		}
	}
	cold, err := backups.OpenTier(location, g.Getenv)
	if err != nil {
		return err
	}
	logger, err := command.NewLogger(g.Err, "warn", "text")
	if err != nil {
		return err
	}
	const progressInterval = 2 * time.Second
	printed := time.Now()
	progress := func(done, total int64) {
		if time.Since(printed) >= progressInterval {
			printed = time.Now()
			fmt.Fprintf(g.Err, "checking the log: %d of %d MiB\n", done>>20, total>>20)
		}
	}
	config := server.RecoverConfig{Data: data, Tier: cold, Logger: logger, Accept: accept, LiftFence: f.liftFence, Progress: &progress}
	if takeOver {
		config.TakeOver = &server.TakeOver{Certs: g.Certs, SkipUnresolved: f.skipUnresolved}
	}
	found, err := server.Recover(config)
	if errors.Is(err, syscall.EIO) {
		return command.WithHint(err, "copy the directory to a sound disk with a tool that skips bad blocks, such as ddrescue, and recover the copy")
	}
	if err != nil {
		return servecmd.ExplainServe(err)
	}
	report := newRecoverReport(data, found, accept)
	if report.Tier, report.TakeOver = location, takeOver; takeOver {
		report.Ends = found.Ends
	}
	return g.Print(report, report.tables()...)
}

// checkOwner keeps root from leaving files that the node cannot read. The directory itself says nothing about the
// node's user, because a mounted volume often belongs to another one. Other users get only as far as
// the files' permissions allow, such as a pod that shares them through its group.
func checkOwner(data string, user int) error {
	var stat syscall.Stat_t
	if user == 0 && syscall.Stat(filepath.Join(data, "identity"), &stat) == nil && stat.Uid != 0 {
		return command.WithHint(fmt.Errorf("the files in %s belong to user %d, who could not read those that this command writes", data, stat.Uid),
			`run it with "sudo -u '#%d'"`, stat.Uid)
	}
	return nil
}

func newRecoverReport(data string, found *server.Recovery, accepted bool) recoverReport {
	report := recoverReport{
		Data: data, Node: found.Node, Cluster: found.Cluster, Missing: found.Lost, Damaged: found.Damaged,
		Corrected: found.Corrected, Accepted: accepted, UnknownPartitions: found.UnknownPartitions,
		Quick: found.Quick, Superseded: found.Superseded, WasFenced: found.WasFenced, Newest: found.Newest.UTC(),
		NewestByShard: map[record.Shard]time.Time{},
	}
	for shard, newest := range found.NewestByShard {
		report.NewestByShard[shard] = newest.UTC()
	}
	if len(found.Uncopied) > 0 {
		report.Missing = append(report.Missing, fmt.Sprintf("what the node had not yet copied of the shards %v", found.Uncopied))
	}
	for i := range found.Transactions {
		report.Transactions = append(report.Transactions, newRecoverTransaction(&found.Transactions[i]))
	}
	for _, l := range found.Records {
		report.Lost = append(report.Lost, recoverRecord{l.Topic, l.Partition, int64(l.From), int64(l.To), int64(l.To - l.From)})
	}
	return report
}

func (r *recoverReport) tables() []*command.Table {
	head := &command.Table{}
	head.Add("directory", r.Data)
	head.Add("node", r.Node)
	head.Add("missing", r.missing())
	for _, place := range r.Damaged {
		if slices.Contains(r.Corrected, place) {
			place += " (its checksum corrects it)"
		}
		head.Add("damaged", place)
	}
	if len(r.Missing) > 0 {
		head.Add("not listed", "if the node had crashed, the missing parts may hold more records than are listed here")
	}
	if r.Cluster {
		head.Add("other nodes", "records that only they had are lost as well")
		head.Add("access", "deleted users, old passwords and removed ACLs are back if only the other nodes had the change; repeat recent revocations before clients can connect")
	}
	if r.Cluster && !r.Newest.IsZero() {
		head.Add("newest record", fmt.Sprintf("%s, %v ago; a backup or another node may have newer ones",
			r.Newest.Format(time.RFC3339), max(0, time.Since(r.Newest).Round(time.Second))))
		if text := r.stalestShard(); text != "" {
			head.Add("stalest shard", text)
		}
	}
	if r.Quick {
		head.Add("not checked", "the older part of the log, and the contents of the tier; the running node searches its log for damage")
	}
	if text := r.takeOver(); text != "" {
		head.Add("take-over", text)
	}
	if r.UnknownPartitions > 0 {
		head.Add("newest topics", fmt.Sprintf("the records of %d partitions are lost, because the metadata ends before their creation", r.UnknownPartitions))
	}
	if r.Tier != "" && r.Accepted {
		head.Add("tier", "deletions and erasures wait until you run 'stela tier adopt'; do so once no other copy of the cluster needs the tier")
	}
	head.Add("next", r.next())
	tables := []*command.Table{head}
	if len(r.Lost) > 0 {
		rows := &command.Table{Header: []string{"TOPIC", "PARTITION", "FROM", "TO", "LOST RECORDS"}}
		for _, l := range r.Lost {
			rows.Add(l.Topic, l.Partition, l.From, l.To-1, l.Records)
		}
		tables = append(tables, rows)
	}
	if len(r.Transactions) > 0 {
		tables = append(tables, transactionTable(r.Transactions))
	}
	if r.fences() && len(r.Ends) > 0 {
		rows := &command.Table{Header: []string{"TOPIC", "NEXT OFFSET IN EACH PARTITION"}}
		for _, topic := range slices.Sorted(maps.Keys(r.Ends)) {
			rows.Add(topic, strings.Trim(fmt.Sprint(r.Ends[topic]), "[]"))
		}
		tables = append(tables, rows)
	}
	return tables
}

// stalestShard describes the shard whose records end first, or returns "" if all end at about the same time.
// The directory cannot tell an idle shard from one that the node had not caught up with.
func (r *recoverReport) stalestShard() (text string) {
	longest := 10 * time.Second // A backup is no more exact than that.
	for _, shard := range slices.Sorted(maps.Keys(r.NewestByShard)) {
		if gap := r.Newest.Sub(r.NewestByShard[shard]); gap > longest {
			longest = gap
			text = fmt.Sprintf("shard %d ends %v earlier; either it was idle, or this node was still catching up and lacks its later records", shard, gap.Round(time.Second))
		}
	}
	return text
}

// fences reports whether the recovery stops the nodes of a former cluster.
func (r *recoverReport) fences() bool { return r.TakeOver && len(r.Superseded) > 0 }

// takeOver says what happens when the other nodes return, or returns "" if there are none.
func (r *recoverReport) takeOver() string {
	switch {
	case r.fences():
		return "the former nodes stop when they reach this node at its usual address, and keep their data; until then they may take writes, so move the clients"
	case r.TakeOver:
		return "the directory knows no former cluster, so this node stops no other"
	case r.Cluster && !r.WasFenced:
		return "no; if this is no drill and the other nodes may return, run this command with --take-over, so that they stop instead of this node"
	}
	return ""
}

func (r *recoverReport) missing() string {
	if len(r.Missing) == 0 {
		return "nothing in this directory"
	}
	return strings.Join(r.Missing, "; ")
}

func (r *recoverReport) next() string {
	complete := !r.Accepted && !r.Cluster && !r.fences() && len(r.Missing)+len(r.Lost)+len(r.Transactions)+r.UnknownPartitions == 0
	switch {
	case r.WasFenced && !r.Accepted:
		return "nothing was changed; this node is fenced, and 'stela salvage' exports the writes that the new cluster lacks"
	case complete && len(r.Corrected) > 0:
		return "nothing was changed; this command with --accept-loss writes the corrections"
	case complete && len(r.Damaged) > 0:
		return "restore the damaged files from a backup, or start the node: it serves all records but the damaged ones"
	case complete:
		return "start the node: nothing is missing"
	case !r.Accepted && r.Tier != "" && (!r.Cluster || len(r.Missing)+len(r.Lost) > 0):
		return "nothing was changed; 'stela tier verify' repairs slices from a backup, and this command with --accept-loss accepts the loss"
	case !r.Accepted && r.Cluster && !r.TakeOver:
		return "nothing was changed; add --accept-loss --take-over to replace nodes that may return, or only --accept-loss if they are gone or this is a drill"
	case !r.Accepted:
		return "nothing was changed; this command with --accept-loss accepts the loss"
	case r.fences():
		return "start this node with --raft at its usual address, without --peers and --join; then others with empty directories and --join to this one"
	case r.Cluster:
		return "for a drill, start this copy on other ports without --raft, --peers, --join and --backup; " +
			"to replace the cluster, stop the other nodes, start this node as before, then the others with empty directories and --join to this one"
	}
	return "start the node"
}
