package recordcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type consume struct {
	*cli.Globals
	topic         string
	format        string
	group         string
	offset        string
	fromBeginning bool
	fromTime      string
	partitions    []int32
	tail          int64
	count         int64
	exit          bool
	isolation     string
	registry      cli.RegistryFlags
	raw           bool

	committed bool // of isolation
	printer   *Format
	out       *bufio.Writer
	line      []byte
	printed   int64
}

// NewConsume returns the command 'stela consume'.
func NewConsume(g *cli.Globals) *cobra.Command {
	c := &consume{Globals: g}
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print the records of a topic",
		Long: `Print the records of a topic. By default, only new records are printed; use
--from-beginning, --offset, --from-time or --tail to start earlier. With
--group, the command resumes from the group's committed offsets and commits what
it prints. The output includes records of open and aborted transactions, unless
--isolation-level is read_committed. --tail counts offsets, so it prints fewer
records if transactions or compaction have left gaps.

Avro, Protobuf and JSON Schema records appear as JSON if the cluster's schema
registry is on, or if --schema-registry names another one.

Format: ` + FormatHelp + `.`,
		Example: `  stela consume orders --from-beginning --exit
  stela consume orders --tail 10 -f '%p/%o %k: %v\n'
  stela consume orders --group audit -n 100 -o json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c.topic = args[0]
			for _, pair := range [][]string{{"from-beginning", "offset", "from-time", "tail"}, {"group", "partition"}, {"group", "tail"}} {
				if err := cli.OnlyOne(cmd, pair...); err != nil {
					return err
				}
			}
			return c.run(cmd.Context())
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&c.format, "format", "f", DefaultFormat, "output format for each record")
	flags.StringVarP(&c.group, "group", "g", "", "consume as a member of this `group`")
	flags.BoolVar(&c.fromBeginning, "from-beginning", false, "start at the first record")
	flags.StringVar(&c.offset, "offset", "", "start at this `offset` in every partition: start, end, a number, or -N for N before the end")
	flags.StringVar(&c.fromTime, "from-time", "", "start at the first record at or after this `time`: "+command.TimeHelp)
	flags.Int32SliceVarP(&c.partitions, "partition", "p", nil, "read only these `partitions`")
	flags.Int64Var(&c.tail, "tail", 0, "start with the last `N` records of the topic")
	flags.Int64VarP(&c.count, "count", "n", 0, "exit after this `number` of records")
	flags.BoolVar(&c.exit, "exit", false, "exit after the records that existed when the command started")
	flags.StringVar(&c.isolation, "isolation-level", "read_uncommitted", "read_uncommitted, or read_committed to leave out aborted and open transactions")
	c.registry.Add(flags)
	flags.BoolVar(&c.raw, "raw", false, "print the stored bytes, also of records that have a schema")
	return cmd
}

func (c *consume) run(ctx context.Context) error {
	var err error
	if c.printer, err = RecordFormat(c.Globals, c.format); err != nil {
		return err
	}
	switch strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(c.isolation), "-", "_"), "read_") {
	case "committed":
		c.committed = true
	case "uncommitted":
	default:
		return command.Usagef("--isolation-level is %q; use read_committed or read_uncommitted", c.isolation)
	}
	from, err := c.parseStartPosition()
	if err != nil {
		return err
	}
	stopDecoding, err := c.startDecoding(ctx)
	if err != nil {
		return err
	}
	defer stopDecoding()
	c.out = bufio.NewWriterSize(c.Out, 64<<10)
	command.SurviveClosedOutput()
	err = c.read(ctx, from)
	if command.IsClosedOutput(err) {
		return nil
	}
	if errors.Is(err, context.Canceled) {
		err = nil // Ctrl-C is the normal end of a command that follows a topic
		if c.exit {
			err = fmt.Errorf("interrupted after %d records, before the end of topic %s; the output is incomplete", c.printed, c.topic)
		}
	}
	return cmp.Or(err, c.out.Flush())
}

// read connects and prints records until --count or --exit ends it.
func (c *consume) read(ctx context.Context, from startPosition) error {
	first, err := c.ConnectToLeaders(ctx)
	if err != nil {
		return err
	}
	defer first.Close()
	adm := kadm.NewClient(first)
	spans, err := c.spans(ctx, adm, from)
	if err != nil {
		return err
	}
	// A range may end with the marker of a transaction.
	options := []kgo.Opt{kgo.FetchMaxWait(500 * time.Millisecond), kgo.AlwaysRetryEOF(), kgo.KeepControlRecords()}
	if c.committed {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if c.group != "" {
		options = append(options, kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(c.topic), kgo.ConsumeResetOffset(from.resetOffset()),
			kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
	} else {
		// If retention has just removed the start offset, fail instead of silently skipping records.
		options = append(options, kgo.ConsumePartitions(spans.assignment(c.topic)), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	}
	cl, err := c.Connect(ctx, options...)
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	if !c.exit && c.group == "" && len(c.partitions) == 0 {
		watching, stop := context.WithCancel(ctx)
		defer stop()
		go c.followNewPartitions(watching, adm, cl, len(spans)) // ends when read returns
	}
	if c.tail > 0 {
		if err := c.printTail(ctx, cl, first, spans); err != nil || c.exit || c.isDone() {
			return err
		}
	}
	if !c.exit {
		return c.poll(ctx, cl, nil)
	}
	spans.dropEmpty()
	for len(spans) > 0 && !c.isDone() {
		polling, cancel := context.WithTimeout(ctx, time.Second)
		err := c.poll(polling, cl, spans)
		cancel()
		if err != nil && (!errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil) {
			return cmp.Or(ctx.Err(), err)
		}
		if c.committed {
			spans.dropAborted(ctx, first, c.topic)
		}
		if c.group != "" { // other members may have read the remaining records
			if err := spans.dropCommitted(ctx, c.Globals, adm, c.group, c.topic); err != nil {
				return err
			}
		}
	}
	return nil
}

// followNewPartitions makes cl read each partition that is added to the topic, from its start, until ctx ends.
func (c *consume) followNewPartitions(ctx context.Context, adm *kadm.Client, cl *kgo.Client, known int) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		topics, err := adm.ListTopicsWithInternal(ctx, c.topic)
		if err != nil {
			continue // The next attempt finds the same partitions.
		}
		for ; known < len(topics[c.topic].Partitions); known++ {
			cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{c.topic: {int32(known): kgo.NewOffset().AtStart()}})
		}
	}
}

func (c *consume) isDone() bool { return c.count > 0 && c.printed >= c.count }

// poll prints records until --count is reached, all ranges are read or ctx ends. Without ranges it reads everything.
func (c *consume) poll(ctx context.Context, cl *kgo.Client, within partitionRanges) error {
	for (within == nil || len(within) > 0) && !c.isDone() {
		fetches := cl.PollRecords(ctx, c.batchLimit())
		if err := cmp.Or(fetches.Err0(), fetchError(fetches)); err != nil {
			return err
		}
		var printed []*kgo.Record
		for _, record := range fetches.Records() {
			if within == nil || within.includes(record) {
				if err := c.printOne(record); err != nil {
					return err
				}
				printed = append(printed, record)
			}
		}
		if err := c.out.Flush(); err != nil {
			return fmt.Errorf("write: %w", err)
		}
		if c.group != "" && len(printed) > 0 {
			if err := cl.CommitRecords(context.WithoutCancel(ctx), printed...); err != nil {
				return fmt.Errorf("commit offsets of group %s: %w", c.group, err)
			}
		}
		cl.AllowRebalance()
	}
	return nil
}

func (c *consume) printOne(record *kgo.Record) error {
	if record.Attrs.IsControl() {
		return nil
	}
	c.line = c.printer.Append(c.line[:0], record)
	if _, err := c.out.Write(c.line); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	c.printed++
	return nil
}

func fetchError(fetches kgo.Fetches) error {
	for _, failed := range fetches.Errors() {
		return fmt.Errorf("read %s partition %d: %w", failed.Topic, failed.Partition, failed.Err)
	}
	return nil
}

func (c *consume) batchLimit() int {
	const most = 10_000
	if c.count > 0 {
		return int(min(most, c.count-c.printed))
	}
	return most
}

// printTail prints the last records of the topic, ordered by timestamp. Without --exit, it also prints the newer records
// that were fetched with them.
func (c *consume) printTail(ctx context.Context, cl, idle *kgo.Client, within partitionRanges) error {
	within.dropEmpty()
	var last, later []*kgo.Record
	for len(within) > 0 {
		polling, cancel := context.WithTimeout(ctx, time.Second)
		fetches := cl.PollFetches(polling)
		cancel()
		if errors.Is(fetches.Err0(), context.DeadlineExceeded) && ctx.Err() == nil {
			if c.committed {
				within.dropAborted(ctx, idle, c.topic)
			}
			continue
		}
		if err := cmp.Or(fetches.Err0(), fetchError(fetches)); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			switch {
			case !within.includes(record):
				later = append(later, record)
			case !record.Attrs.IsControl():
				last = append(last, record)
			}
		}
	}
	slices.SortStableFunc(last, func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) })
	last = last[max(0, int64(len(last))-c.tail):]
	if !c.exit {
		last = append(last, later...)
	}
	for _, record := range last {
		if c.isDone() {
			break
		}
		if err := c.printOne(record); err != nil {
			return err
		}
	}
	return cmp.Or(c.out.Flush())
}
