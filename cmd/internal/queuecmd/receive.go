package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
)

const (
	messagesPerReceive = 100
	// readerPatience is for how long the reader of a pipe may keep a batch of messages from the workers.
	readerPatience = 250 * time.Millisecond
	// receiveWait is short because Ctrl-C lets the last request finish. If that were cut off, the
	// messages in its response would stay locked.
	receiveWait = time.Second
)

// A messageCount is the value of --count. It is 0 without the flag.
type messageCount int

const allMessages messageCount = math.MaxInt

// Set implements pflag.Value.
func (c *messageCount) Set(text string) error {
	if text == "all" {
		*c = allMessages
		return nil
	}
	count, err := strconv.Atoi(text)
	if err != nil || count < 1 {
		return errors.New("use a positive number, or all")
	}
	*c = messageCount(count)
	return nil
}

// String implements pflag.Value.
func (c *messageCount) String() string { return strconv.Itoa(int(*c)) }

// Type implements pflag.Value.
func (*messageCount) Type() string { return "count" }

type queueReceive struct {
	queueCommand
	topic, format         string
	count                 messageCount
	exit, release, reject bool
	reason                string
	retryAfter            time.Duration
	hasRetry              bool // --retry-after was given, perhaps as 0

	queue   *client.Queue
	printer *recordcmd.Format
	pipe    *outputPipe // nil unless the output is one
}

func newQueueReceive(g *cli.Globals) *cobra.Command {
	c := &queueReceive{Globals: g}
	cmd := &cobra.Command{
		Use:   "receive QUEUE",
		Short: "Print the messages of a queue and accept them",
		Long: `Print the messages of a queue and accept them, so that no worker gets them. To
look at messages without taking them, use 'stela queue peek'.

In a pipe, the command needs --count, and accepts a message once the next program
has read it.

--release and --reject act as a worker that fails, to try out retries and dead
letters. They need --count, because they would otherwise fail every message.

Format: ` + recordcmd.FormatHelp + `.
With -o json, each message also has the number of its deliveries.`,
		Example: `  stela queue receive mailer -n 1
  stela queue receive mailer -n all --exit -o json | jq .value
  stela queue receive mailer -n 1 --release --retry-after 10m
  stela queue receive mailer -n 1 --reject --error 'no such mailbox'`,
		Args: cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVarP(&c.topic, "topic", "t", "", "the `topic` to receive from, if the queue has several")
	flags.StringVarP(&c.format, "format", "f", recordcmd.DefaultFormat, "output format for each message")
	flags.VarP(&c.count, "count", "n", "exit after this `number` of messages, or all for no limit")
	flags.BoolVar(&c.exit, "exit", false, "exit when no message has been ready for a second")
	flags.BoolVar(&c.release, "release", false, "have the messages delivered again, which counts as a failed delivery")
	flags.BoolVar(&c.reject, "reject", false, "give the messages up, which sends them to the dead letters")
	flags.StringVar(&c.reason, "error", "", "with --release or --reject, the `text` for the dead letter")
	flags.DurationVar(&c.retryAfter, "retry-after", 0, "with --release, when to deliver the messages again (default: the queue's back-off)")
	command.MarkConfirmations(cmd, "release", "reject")
	return c.complete(cmd, func(ctx context.Context, args []string) error {
		c.hasRetry = flags.Changed("retry-after")
		if err := c.prepare(ctx, args[0]); err != nil {
			return err
		}
		return c.run(ctx)
	})
}

// prepare checks the flags and finds the topic.
func (c *queueReceive) prepare(ctx context.Context, name string) (err error) {
	switch {
	case c.release && c.reject:
		return command.Usagef("--release and --reject cannot be used together; give one")
	case (c.release || c.reject) && c.count == 0:
		return command.Usagef("--release and --reject would fail every message of the queue; say how many with --count")
	case c.reason != "" && !c.release && !c.reject:
		return command.Usagef("--error is for messages that fail; add --release or --reject")
	case c.hasRetry && !c.release:
		return command.Usagef("--retry-after is for messages that are delivered again; add --release")
	case c.retryAfter < 0:
		return command.Usagef("--retry-after is %v; use a positive duration", c.retryAfter)
	case c.count == 0 && feedsProgram(c.Out): // A filter such as jq reads all that it can get, even if head follows it.
		return command.Usagef("the next program could read and so accept every message; " +
			"give --count with a number or all, or look at the messages with 'stela queue peek'")
	case c.timeout <= receiveWait:
		return command.Usagef("--timeout is %v; use more than the %v that a request waits for messages", c.timeout, receiveWait)
	}
	c.queue = c.cl.Queue(name)
	if c.printer, err = recordcmd.RecordFormat(c.Globals, c.format); err != nil || c.topic != "" {
		return err
	}
	topics, err := c.topicsOf(ctx, name)
	if err != nil {
		return err
	}
	if len(topics) > 1 {
		return command.Usagef("queue %s has the topics %s; choose one with --topic", name, cli.JoinNames(topics))
	}
	c.topic = topics[0]
	return nil
}

func (c *queueReceive) run(ctx context.Context) error {
	command.SurviveClosedOutput()
	finishing, cancel := command.SendingContext(ctx)
	defer cancel()
	batch := messagesPerReceive
	if c.pipe = pipeOf(c.Out); c.pipe != nil {
		batch = 1 // It grows while the reader keeps up.
	}
	count := int(cmp.Or(c.count, allMessages))
	for received, idle := 0, 0; ctx.Err() == nil && received < count; {
		if c.pipe != nil && c.pipe.isClosed() {
			return nil
		}
		limit := min(batch, count-received)
		var messages []client.Message
		err := c.call(finishing, func(ctx context.Context) (err error) {
			messages, err = c.queue.Receive(ctx, c.topic, limit, receiveWait)
			return err
		})
		switch {
		case err != nil && ctx.Err() != nil:
			return nil // Ctrl-C is the normal end of a command that follows a queue.
		case err != nil, len(messages) == 0 && c.exit:
			return err
		case len(messages) > 0:
			shown, err := c.show(ctx, finishing, messages)
			if shown == 0 || err != nil {
				return err
			}
			if received += shown; c.pipe != nil {
				batch = min(2*shown, messagesPerReceive)
			}
		case received == 0:
			if idle++; idle == int(cli.ProgressAfter/receiveWait) {
				fmt.Fprintln(c.Err, "waiting for messages; Ctrl-C ends the command")
			}
		}
	}
	return nil
}

// show prints messages and then acknowledges them, so that none is settled unseen. It returns the others
// to the queue if the output fails or is slow. A count of 0 says that the command is to end.
func (c *queueReceive) show(ctx, finishing context.Context, messages []client.Message) (shown int, err error) {
	var unwritten error
	settled, impatient, printed := 0, false, make(chan error, 1)
	timer := time.NewTimer(readerPatience)
	defer timer.Stop()
	start := func(m *client.Message) { go func() { printed <- c.print(ctx, m) }() } // It ends with the write, or with the process.
	for start(&messages[0]); shown < len(messages) && unwritten == nil; {
		select {
		case unwritten = <-printed:
			if unwritten == nil {
				if shown++; shown < len(messages) {
					start(&messages[shown])
				}
			}
		case <-timer.C:
			if impatient {
				_ = c.call(finishing, func(ctx context.Context) error { // If the lock ends, settle warns about it.
					_, err := c.queue.Acknowledge(ctx, c.topic, client.Outcomes{Renew: []string{messages[shown].Receipt}})
					return err
				})
			} else if err := c.settle(finishing, messages[:shown], messages[shown+1:]); err != nil {
				return 0, err
			}
			messages, settled, impatient = messages[:shown+1], shown, true
			timer.Reset(messages[shown].Lock / 3)
		}
	}
	if err := c.settle(finishing, messages[settled:shown], messages[shown:]); err != nil || unwritten == nil {
		return shown, err
	}
	if command.IsClosedOutput(unwritten) || errors.Is(unwritten, context.Canceled) {
		return 0, nil
	}
	return 0, unwritten
}

// settle gives the messages that were shown their outcome, and returns the others to the queue.
func (c *queueReceive) settle(ctx context.Context, shown, unseen []client.Message) error {
	if len(shown)+len(unseen) == 0 {
		return nil
	}
	outcomes := client.Outcomes{Errors: map[string]string{}, RetryAfter: map[string]time.Duration{}}
	list := &outcomes.Accept
	if c.release {
		list = &outcomes.Release
	} else if c.reject {
		list = &outcomes.Reject
	}
	for i := range shown {
		receipt := shown[i].Receipt
		if *list = append(*list, receipt); c.reason != "" {
			outcomes.Errors[receipt] = c.reason
		}
		if c.hasRetry {
			outcomes.RetryAfter[receipt] = c.retryAfter
		}
	}
	for i := range unseen {
		outcomes.Return = append(outcomes.Return, unseen[i].Receipt)
	}
	var stale []string
	err := c.call(ctx, func(ctx context.Context) (err error) {
		stale, err = c.queue.Acknowledge(ctx, c.topic, outcomes)
		return err
	})
	if err != nil {
		return fmt.Errorf("the last messages may be delivered again: %w", err)
	}
	if len(stale) > 0 {
		fmt.Fprintf(c.Err, "stela: warning: the locks of %d messages had ended, so they may be delivered again\n", len(stale))
	}
	return nil
}

// print writes a message. In a pipe, it also waits until the reader has taken it.
func (c *queueReceive) print(ctx context.Context, m *client.Message) error {
	if err := c.write(m); err != nil || c.pipe == nil {
		return err
	}
	return c.pipe.awaitReader(ctx)
}

func (c *queueReceive) write(m *client.Message) error {
	record := &kgo.Record{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Timestamp: m.Time, Key: m.Key, Value: m.Value}
	for _, header := range m.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: header.Name, Value: header.Value})
	}
	printed := recordcmd.PrintRecord(record)
	printed.Deliveries, printed.Transaction = m.Deliveries, m.Transaction
	return command.PrintOne(c.Out, c.Output, printed, func() error {
		_, err := c.Out.Write(c.printer.Append(nil, record))
		return err
	})
}
