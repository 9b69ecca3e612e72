package recordcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/sleep"
)

type produce struct {
	*cli.Globals
	topic       string
	key         string
	separator   string
	headers     []string
	partition   int32
	compression string
	tombstones  bool
	raw         bool
	verbose     bool
	delay       time.Duration
	deliverAt   string

	due func() time.Time // when a queue may deliver the next record; nil without a delay

	warned      bool // about a line that is not UTF-8
	warnedOfCut bool // about a separator that may cut values apart

	mu     sync.Mutex // guards failed and ledger, and serializes output
	failed error
	ledger lineLedger
}

// NewProduce returns the command 'stela produce'.
func NewProduce(g *cli.Globals) *cobra.Command {
	c := &produce{Globals: g}
	cmd := &cobra.Command{
		Use:   "produce TOPIC",
		Short: "Write each line of standard input as a record",
		Long: `Write each line of standard input as a record, and exit when all records are
acknowledged, that is, synced to disk on a majority of the nodes. Text that begins
with a byte-order mark is converted to UTF-8 without one; --raw sends all bytes
unchanged. With --key-separator, empty lines are skipped. A line may be as large
as the topic's max.message.bytes. After a failure, the error lists the lines that
were stored.

--delay and --deliver-at set the header deliver-at. Queues that were created with
--delays obey it; all other consumers get the records at once.`,
		Example: `  echo '{"total": 129}' | stela produce orders -v
  echo '{"total": 129}' | stela produce orders --key order-42
  printf 'k1:v1\nk2:v2\n' | stela produce orders -k : --compression zstd
  echo 'your trial ends soon' | stela produce mail --delay 72h`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c.topic = args[0]
			if err := cmp.Or(c.checkKey(cmd), c.parseDelay(cmd)); err != nil {
				return err
			}
			return c.run(cmd.Context())
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&c.key, "key", "", "give all records this `text` as their key")
	flags.StringVarP(&c.separator, "key-separator", "k", "", "split each line into key and value at this `text`")
	flags.StringArrayVarP(&c.headers, "header", "H", nil, "a header `name=value` for all records, or just a name for a null value; may be repeated")
	flags.Int32VarP(&c.partition, "partition", "p", -1, "the partition to write to; -1 chooses it by key")
	flags.StringVarP(&c.compression, "compression", "z", "none", "none, gzip, snappy, lz4 or zstd")
	flags.BoolVar(&c.tombstones, "tombstones", false, "send empty values as null")
	flags.BoolVar(&c.raw, "raw", false, "send the bytes of each line unchanged and unchecked")
	flags.BoolVarP(&c.verbose, "verbose", "v", false, "print the partition and offset of each record")
	flags.DurationVar(&c.delay, "delay", 0, "have queues deliver each record this long after it is sent")
	flags.StringVar(&c.deliverAt, "deliver-at", "", "have queues deliver the records at this `time`: a date, a date and time (local unless it has a zone), or a Unix time")
	return cmd
}

// stored is where a record was written.
type stored struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

func (c *produce) options() ([]kgo.Opt, error) {
	codec, err := command.Compression("--compression", c.compression)
	if err != nil {
		return nil, err
	}
	options := []kgo.Opt{
		kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(codec),
		kgo.UnknownTopicRetries(2), kgo.RecordDeliveryTimeout(2 * cli.ResponseTimeout), kgo.MaxBufferedBytes(2 * MaxLineBytes),
		kgo.AlwaysRetryEOF(), // a node that dies during the handshake looks like one that refuses the connection
	}
	if c.partition >= 0 {
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	return options, nil
}

func (c *produce) run(ctx context.Context) error {
	headers, err := parseHeaders(c.headers)
	if err != nil {
		return err
	}
	input := c.In
	if !c.raw {
		if err := checkFile(ctx, c.In, c.validateLine); err != nil {
			return err
		}
		input = charset.NewReader(c.In)
	}
	options, err := c.options()
	if err != nil {
		return err
	}
	s, err := c.newSender(ctx, options)
	if err != nil {
		return err
	}
	defer s.close()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	sending, cancel := command.SendingContext(ctx)
	defer cancel()
	if command.IsScreen(c.Err) {
		go c.reportStalls(reading) // It ends with the deferred stop.
	}
	read := c.lines(reading, input, func(number int, text []byte) error {
		if sending.Err() != nil {
			return sending.Err()
		}
		record := c.record(text)
		if record.Headers = headers; c.due != nil {
			record.Headers = append(slices.Clip(headers), c.dueHeader())
		}
		c.begin(number, text)
		s.send(sending, record, func(record *kgo.Record, err error) {
			if c.acknowledged(number, record, err) {
				stop()
				cancel()
			}
		})
		return nil
	})
	flushed := s.batches.Flush(sending)
	if flushed != nil && ctx.Err() == nil { // After a failure, requests that are under way may still store their records.
		waiting, done := context.WithTimeout(ctx, cli.ResponseTimeout)
		defer done()
		_ = s.batches.AbortBufferedRecords(waiting) // The ledger reports lines without a result.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if ctx.Err() != nil && (read != nil || flushed != nil) && (c.failed == nil || errors.Is(c.failed, context.Canceled)) {
		return interruptedError(c.ledger.sent, c.ledger.stored)
	}
	if err := cmp.Or(c.failed, read, flushed); err != nil {
		if c.ledger.sent == 0 {
			return err
		}
		return fmt.Errorf("%s: %w", &c.ledger, err)
	}
	return nil
}

// begin notes that a line is about to be sent.
func (c *produce) begin(number int, text []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.begin(number)
	c.warnOfCut(number, text)
	if !c.raw && !c.warned && (!utf8.Valid(text) || bytes.ContainsRune(text, 0)) {
		c.warned = true
		fmt.Fprintf(c.Err, "warning: line %d is not UTF-8 text and is sent unchanged; save text as UTF-8, or use --raw for binary data\n", number)
	}
}

// reportStalls says once for each stall why the command is silent. It returns when ctx ends.
func (c *produce) reportStalls(ctx context.Context) {
	const interval = 2 * time.Second
	sentBefore, storedBefore, reported := 0, 0, false
	for sleep.For(ctx, interval) == nil {
		c.mu.Lock()
		stalled := sentBefore > storedBefore && c.ledger.stored == storedBefore
		if stalled && !reported {
			fmt.Fprintln(c.Err, "waiting: the cluster has not acknowledged the last lines; 'stela cluster health' shows whether nodes are missing")
		}
		sentBefore, storedBefore, reported = c.ledger.sent, c.ledger.stored, stalled
		c.mu.Unlock()
	}
}

// interruptedError says how many records were stored before Ctrl-C.
func interruptedError(sent, stored int) error {
	if stored == sent {
		return command.WithHint(fmt.Errorf("interrupted after %d records", sent), "all of them are stored")
	}
	return command.WithHint(fmt.Errorf("interrupted after %d records, of which %d are acknowledged", sent, stored), "the others may or may not be stored")
}

// parseHeaders parses headers and keeps their order. Names may be repeated; a name without "=" has a null value.
func parseHeaders(texts []string) ([]kgo.RecordHeader, error) {
	headers := make([]kgo.RecordHeader, 0, len(texts))
	for _, text := range texts {
		name, value, ok := strings.Cut(text, "=")
		if name == "" {
			return nil, command.Usagef("--header %q has no name; use name=value", text)
		}
		header := kgo.RecordHeader{Key: name}
		if ok {
			header.Value = []byte(value)
		}
		headers = append(headers, header)
	}
	return headers, nil
}

// validateLine returns an error if a line cannot be sent as a record.
func (c *produce) validateLine(number int, text []byte) error {
	if !c.raw {
		if err := checkText(number, text); err != nil {
			return err
		}
	}
	if c.separator != "" && len(text) > 0 && !bytes.Contains(text, []byte(c.separator)) {
		err := fmt.Errorf("line %d has no key separator %q", number, c.separator)
		if c.separator == `\t` {
			return command.WithHint(err, `these are two characters; for a tab write $'\t' in bash and zsh`)
		}
		return err
	}
	return nil
}

const (
	// The first aheadBytes of a pipe are checked before any record is sent, so that bad input stores nothing. Checking ends
	// early when no line arrives for aheadTime, and after aheadLongest, since a pipe may never end.
	aheadBytes   = 1 << 20
	aheadTime    = 200 * time.Millisecond
	aheadLongest = time.Second
)

// lines calls send for each line that is a record, after it has checked the first lines.
func (c *produce) lines(ctx context.Context, input io.Reader, send func(number int, text []byte) error) error {
	type numbered struct {
		number int
		text   []byte
	}
	read, ended := make(chan numbered, 1024), make(chan error, 1)
	go func() { // ends with the input, or at the first line after the end of ctx
		err := eachLine(ctx, input, c.raw, func(number int, text []byte) error {
			if err := c.validateLine(number, text); err != nil {
				return err
			}
			if c.separator != "" && len(text) == 0 {
				return nil
			}
			select {
			case read <- numbered{number, text}:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		ended <- err
		close(read)
	}()
	var ahead []numbered
	quiet := time.NewTimer(aheadTime)
	defer quiet.Stop()
	longest := time.NewTimer(aheadLongest)
	defer longest.Stop()
	for size, open := 0, true; open && size < aheadBytes; {
		select {
		case next, more := <-read:
			if open = more; more {
				ahead, size = append(ahead, next), size+len(next.text)
				quiet.Reset(aheadTime)
			}
		case <-quiet.C:
			open = false
		case <-longest.C:
			open = false
		case <-ctx.Done(): // lines that were read are still sent
			open = false
		}
	}
	select {
	case err := <-ended:
		if err != nil && ctx.Err() == nil {
			return err // nothing was sent
		}
		ended <- err
	default:
	}
	for _, next := range ahead {
		if err := send(next.number, next.text); err != nil {
			return err
		}
	}
	for {
		select {
		case next, more := <-read:
			if !more {
				return <-ended
			}
			if err := send(next.number, next.text); err != nil {
				return err
			}
		case <-ctx.Done(): // do not wait for input, which may be a terminal
			return ctx.Err()
		}
	}
}

// record returns the record for a line.
func (c *produce) record(text []byte) *kgo.Record {
	record := &kgo.Record{Topic: c.topic, Partition: c.partition, Value: text}
	if c.separator != "" {
		record.Key, record.Value, _ = bytes.Cut(text, []byte(c.separator))
	} else if c.key != "" {
		record.Key = []byte(c.key)
	}
	if c.tombstones && len(record.Value) == 0 {
		record.Value = nil
	}
	return record
}

// acknowledged handles the result for a record and reports whether to stop sending.
func (c *produce) acknowledged(number int, record *kgo.Record, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.end(number, err == nil)
	if err != nil {
		if errors.Is(err, kerr.MessageTooLarge) {
			err = command.WithHint(err, "increase the topic's max.message.bytes or send smaller records")
		}
		switch { // franz-go drops the node's message.
		case errors.Is(err, kerr.PolicyViolation) && c.topic == "_schemas":
			err = command.WithHint(err, "only the schema registry writes to this topic while it is on; use 'stela schema register'")
		case errors.Is(err, kerr.PolicyViolation):
			err = command.WithHint(err, "if 'stela topic describe %s' shows copy.source, the topic is closed until its link is promoted or its import ends", c.topic)
		}
		if errors.Is(err, kerr.InvalidRecord) && slices.ContainsFunc(record.Headers, isDueHeader) {
			err = command.WithHint(err, "deliver-at must be a time of RFC 3339 or milliseconds since 1970, within the topic's retention.ms; "+
				"send later jobs to a separate topic with a longer retention")
		} else if errors.Is(err, kerr.InvalidRecord) && record.Key == nil {
			err = command.WithHint(err, "a compacted topic needs keys; see --key-separator and --key")
		}
		if c.failed == nil {
			c.failed = fmt.Errorf("produce line %d to %s: %w", number, c.topic, err)
		}
		return true
	}
	if c.verbose {
		place := stored{Topic: c.topic, Partition: record.Partition, Offset: record.Offset}
		err := command.PrintOne(c.Out, c.Output, place, func() error {
			_, err := fmt.Fprintf(c.Out, "partition %d offset %d\n", record.Partition, record.Offset)
			return err
		})
		if err != nil && c.failed == nil {
			c.failed = fmt.Errorf("write: %w", err)
		}
		return err != nil
	}
	return false
}
