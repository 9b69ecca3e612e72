package recordcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/internal/shell"
)

// DelaysConfig makes a queue obey the delays of its records.
const DelaysConfig = "share.delays.enable"

// parseDelay reads --delay and --deliver-at. It sets c.due if one of them is given.
func (c *produce) parseDelay(cmd *cobra.Command) error {
	if err := cli.OnlyOne(cmd, "delay", "deliver-at"); err != nil {
		return err
	}
	switch {
	case c.delay < 0:
		return command.Usagef("--delay is %v; use a positive duration such as 10m", c.delay)
	case c.delay > 0:
		c.due = func() time.Time { return time.Now().Add(c.delay) }
	case cmd.Flags().Changed("deliver-at"):
		at, err := parse.FutureTime(c.deliverAt, time.Now())
		if err != nil {
			return command.Usagef("--deliver-at %w, or give a duration with --delay", err)
		}
		c.due = func() time.Time { return at }
	default:
		return nil
	}
	headers, err := parseHeaders(c.headers)
	if slices.ContainsFunc(headers, isDueHeader) {
		return command.Usagef("--delay and --deliver-at set the header deliver-at; leave it out of --header")
	}
	return err
}

func isDueHeader(header kgo.RecordHeader) bool { return header.Key == "deliver-at" }

func (c *produce) dueHeader() kgo.RecordHeader {
	header := client.DeliverAt(c.due())
	return kgo.RecordHeader{Key: header.Name, Value: header.Value}
}

// checkDelays returns an error if no queue would hold the records back, and warns if it cannot tell.
// It uses Kafka's protocol, so that the command still needs no --http.
func (c *produce) checkDelays(ctx context.Context, cl *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, cli.DialTimeout)
	defer cancel()
	obeying, ignoring, complete := queuesByDelays(ctx, cl, c.topic)
	warn := func(format string, args ...any) {
		fmt.Fprintln(c.Err, "warning:", command.Escape(fmt.Sprintf(format, args...)))
	}
	switch {
	case len(obeying) > 0 && len(ignoring) > 0:
		warn("these queues have no delays and deliver the records at once: %s", cli.JoinNames(ignoring))
	case len(obeying) > 0:
	case !complete:
		warn("cannot check that a queue of topic %s has %s; other queues deliver the records at once", c.topic, DelaysConfig)
	case len(ignoring) > 0:
		return command.WithHint(fmt.Errorf("no queue of topic %s delays records", c.topic), "enable that with 'stela queue alter %s --delays'", shell.Argument(ignoring[0]))
	default:
		return command.WithHint(fmt.Errorf("only queues delay records, and topic %s has none", c.topic),
			"create one with 'stela queue create QUEUE --topic %s --delays'", c.topic)
	}
	return nil
}

// queuesByDelays returns the queues of a topic that obey the header deliver-at, and those that ignore
// it. The lists are not complete if a request fails or the user may not see everything.
func queuesByDelays(ctx context.Context, cl *kgo.Client, topic string) (obeying, ignoring []string, complete bool) {
	adm := kadm.NewClient(cl)
	// Only a user who may describe the cluster gets the names of all groups.
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeClusterAuthorizedOperations = true
	cluster, err := request.RequestWith(ctx, cl)
	complete = err == nil && cluster.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationDescribe) != 0
	names, err := command.ListQueues(ctx, adm)
	if len(names) == 0 {
		return nil, nil, complete && err == nil
	}
	queues, _ := adm.DescribeShareGroupOffsets(ctx, names...) // A queue for which it fails is missing.
	for _, name := range names {
		queue, found := queues[name]
		if complete = complete && found && queue.Err == nil; queue.Offsets[topic] == nil {
			continue
		}
		configs, err := command.GroupConfigs(ctx, cl, name)
		switch {
		case err != nil:
			complete = false
		case slices.ContainsFunc(configs, func(c kadm.Config) bool { return c.Key == DelaysConfig && strings.EqualFold(c.MaybeValue(), "true") }):
			obeying = append(obeying, name)
		default:
			ignoring = append(ignoring, name)
		}
	}
	return obeying, ignoring, complete
}
