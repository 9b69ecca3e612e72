package offlinecmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/shell"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/offline"
)

// A salvage exports the records of a fenced node that its successor lacks.
type salvage struct {
	source   server.RecoverConfig
	target   string // the directory for the exports
	cluster  string // the successor's ID, if not that in the fence
	progress *backups.Progress
}

type salvageReport struct {
	Data      string          `json:"data"`
	Successor string          `json:"successor"`
	Topics    []salvagedTopic `json:"topics"`
	// Missing and Torn are what this node lacks itself.
	Missing  []string             `json:"missing"`
	Torn     []recoverTransaction `json:"tornTransactions"`
	SetAside string               `json:"setAside,omitempty"`

	joinAt string
}

type salvagedTopic struct {
	Topic   string `json:"topic"`
	Records int64  `json:"records"`
	File    string `json:"file"`
	Whole   bool   `json:"whole"` // The successor does not have this topic.
}

// NewSalvage returns the command 'stela salvage'.
func NewSalvage(g *cli.Globals) *cobra.Command {
	var s salvage
	var location string
	var setAside bool
	cmd := &cobra.Command{
		Use:   "salvage DIRECTORY",
		Short: "Export the writes of a fenced node that the new cluster lacks",
		Long: `After a take-over, compare the data of a fenced node with the new cluster, which
--brokers and --http must name. Write the committed records that the cluster
lacks to an empty directory, as one export for each topic. 'stela topic import
--append' adds them to the cluster.

The command changes neither the node's data nor the cluster, and the node stays
fenced. With --set-aside, it then moves the data to a subdirectory, so that the
node can join the new cluster. It deletes nothing.

Run it on each fenced node, because one may have newer records than another.`,
		Example: `  stela salvage lost --data /var/lib/stela -b c:9092 --http c:9644 --certs certs
  stela salvage lost --data /var/lib/stela --context west --set-aside
  stela topic import orders lost/orders.jsonl --append --context west`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if s.source.Tier, err = backups.OpenTier(location, g.Getenv); err != nil {
				return err
			}
			if s.source.Logger, err = command.NewLogger(g.Err, "warn", "text"); err != nil {
				return err
			}
			s.target = args[0]
			report, err := s.runWith(cmd.Context(), g)
			if err != nil {
				return err
			}
			if setAside {
				if report.SetAside, err = server.SetAside(nil, s.source.Data); err != nil {
					err = fmt.Errorf("the export in %s is complete, but the data was not set aside: %w", s.target, err)
				}
			}
			return errors.Join(g.Print(report, report.tables()...), err)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&s.source.Data, "data", server.DefaultData, "the fenced node's data `directory`")
	flags.StringVar(&location, "tier", "", "the `location` of the node's tier, if it has one")
	flags.BoolVar(&setAside, "set-aside", false, "afterwards, move the data to a subdirectory, so that the node can start with --join")
	flags.StringVar(&s.cluster, "successor", "", "the `id` of the new cluster, if it has not fenced this node or has been recovered since")
	command.MarkConfirmations(cmd, "set-aside", "successor")
	return cmd
}

func (s *salvage) runWith(ctx context.Context, g *cli.Globals) (*salvageReport, error) {
	kafka, err := g.ConnectToLeaders(ctx)
	if err != nil {
		return nil, command.WithHint(err, "name the cluster that has taken over with --brokers and --http")
	}
	defer kafka.Close()
	library, err := g.Library()
	if err != nil {
		return nil, err
	}
	defer library.Close()
	s.progress = backups.StartProgress(g.Err, "reading "+s.source.Data)
	defer s.progress.Stop()
	return s.run(ctx, successor{kafka, library})
}

func (s *salvage) run(ctx context.Context, to successor) (_ *salvageReport, err error) {
	if entries, _ := os.ReadDir(s.target); len(entries) > 0 { // Other failures recur when the directory is created.
		return nil, fmt.Errorf("%s is not empty; name a new directory for the exports", s.target)
	}
	asking, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	cluster, err := to.library.ClusterID(asking)
	if err == nil {
		err = to.library.CheckCluster(asking)
	}
	if err != nil {
		return nil, err
	}
	s.source.Progress = new(func(done, total int64) { s.progress.Set("checking the log", done, total) })
	preview, err := server.PreviewRecovery(s.source)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, preview.Close()) }()
	if err := s.checkSuccessor(preview.Fence, cluster); err != nil {
		return nil, err
	}
	reader, err := offline.Open(offline.Config{FS: preview.Storage, Dir: s.source.Data, Tier: s.source.Tier.Store, Logger: s.source.Logger})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	if err := fsync.MkdirAll(log.OSFS(), s.target, private.DirMode); err != nil {
		return nil, err
	}
	report := newSalvageReport(s.source.Data, cluster, preview)
	for _, name := range reader.Topics() {
		topic, err := s.exportTopic(ctx, reader, preview, to, name)
		if topic.File != "" {
			report.Topics = append(report.Topics, topic)
		}
		if err != nil {
			for _, written := range report.Topics { // Some of the files must not pass for all.
				err = errors.Join(err, os.Remove(written.File))
			}
			return nil, err
		}
	}
	return report, fsync.Dir(log.OSFS(), s.target)
}

// checkSuccessor keeps the comparison from another cluster, such as a drill, which lacks other records.
func (s *salvage) checkSuccessor(fence *server.FencedError, cluster string) error {
	switch {
	case s.cluster != "" && s.cluster != cluster:
		return fmt.Errorf("--successor is %s, but --brokers names cluster %s; correct one of the two", s.cluster, cluster)
	case s.cluster != "":
		return nil
	case fence == nil:
		return fmt.Errorf("the node of %s is not fenced; if cluster %s has replaced its cluster all the same, add --successor %[2]s", s.source.Data, cluster)
	case fence.Cluster != cluster:
		return fmt.Errorf("--brokers names cluster %s, but the node was fenced by cluster %s at %s; name that one, or add --successor %[1]s if a later recovery has changed its id",
			cluster, cmp.Or(fence.Cluster, "(unknown)"), fence.Address)
	}
	return nil
}

// exportTopic creates a file only if the successor lacks records of the topic.
func (s *salvage) exportTopic(ctx context.Context, reader *offline.Reader, preview *server.RecoveryPreview, to successor, name string) (salvagedTopic, error) {
	s.progress.Set("comparing "+name, 0, 0)
	id, _ := reader.TopicID(name)
	theirs, err := to.topic(ctx, name, id)
	if err != nil {
		return salvagedTopic{}, err
	}
	result := salvagedTopic{Topic: name, Whole: theirs.Partitions() == 0}
	var file *os.File
	var out *bufio.Writer
	var line []byte
	var written int64
	write := func(text []byte) error {
		line, written = text[:0], written+int64(len(text))
		s.progress.Set("exporting "+name, written, 0)
		_, err := out.Write(append(commandline.AppendEscapedJSON(out.AvailableBuffer(), text), '\n'))
		return err
	}
	err = reader.ExportLost(ctx, name, preview.Before, theirs, func(r *recordline.Record) (err error) {
		if file == nil {
			if file, err = os.OpenFile(filepath.Join(s.target, name+".jsonl"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, private.FileMode); err != nil {
				return err
			}
			result.File, out = file.Name(), bufio.NewWriterSize(file, 256<<10)
			if err := write(reader.Describe(name).Append(line)); err != nil {
				return err
			}
		}
		result.Records++
		return write(r.Append(line))
	})
	if file == nil {
		return result, err
	}
	if err == nil {
		err = cmp.Or(write(recordline.AppendEnd(line, result.Records)), out.Flush(), file.Sync())
	}
	return result, cmp.Or(err, file.Close())
}

func newSalvageReport(data, cluster string, preview *server.RecoveryPreview) *salvageReport {
	found := newRecoverReport(data, &preview.Recovery, false)
	report := &salvageReport{Data: data, Successor: cluster, Topics: []salvagedTopic{}, Missing: append([]string{}, found.Missing...), Torn: []recoverTransaction{}, joinAt: "ADDRESS"}
	for _, l := range found.Lost {
		report.Missing = append(report.Missing, fmt.Sprintf("the offsets %d to %d of %s/%d", l.From, l.To-1, l.Topic, l.Partition))
	}
	if found.UnknownPartitions > 0 {
		report.Missing = append(report.Missing, fmt.Sprintf("the topics of the %d newest partitions", found.UnknownPartitions))
	}
	for i := range preview.Transactions {
		if preview.Transactions[i].Torn {
			report.Torn = append(report.Torn, found.Transactions[i])
		}
	}
	if preview.Fence != nil {
		report.joinAt = preview.Fence.Address
	}
	return report
}

func (r *salvageReport) tables() []*command.Table {
	head, topics := &command.Table{}, &command.Table{Header: []string{"TOPIC", "RECORDS", "FILE"}}
	head.Add("directory", r.Data)
	head.Add("new cluster", r.Successor)
	for _, missing := range r.Missing {
		head.Add("not on this node", missing)
	}
	if len(r.Torn) > 0 {
		head.Add("not on this node", "parts of the torn transactions below; another fenced node may have them")
	}
	for _, t := range r.Topics {
		if topics.Add(t.Topic, t.Records, t.File); t.Whole {
			head.Add("whole topic", t.Topic+" was created after the cut, or the new cluster has deleted it")
		}
		if t.Topic == server.AuditTopic {
			head.Add("audit log", t.File+" cannot be imported; read it for the changes of users, ACLs and configs that you have to repeat")
		}
		if t.Topic == schemas.Topic {
			head.Add("schemas", "do not import "+t.File+"; in the registry's mode IMPORT, register the lost schemas with their old ids")
		}
	}
	tables := []*command.Table{head}
	if len(r.Topics) == 0 {
		head.Add("records", "the new cluster lacks none that this node has; another fenced node may have newer ones")
	} else {
		head.Add("records", "check the files, and add what you want to keep with 'stela topic import TOPIC FILE --append'")
		tables = append(tables, topics)
	}
	if r.SetAside == "" {
		head.Add("next", fmt.Sprintf("to reuse the machine, run 'stela recover --data %s --set-aside', and start the node with --join %s", shell.Argument(r.Data), r.joinAt))
	} else {
		head.Add("set aside", r.SetAside+"; delete it and the exports when you are done, because erasures do not reach them")
		head.Add("next", "start the node with --join "+r.joinAt)
	}
	if len(r.Torn) > 0 {
		tables = append(tables, transactionTable(r.Torn))
	}
	return tables
}
