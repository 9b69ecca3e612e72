package queuecmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/log/record"
)

// Commands on topics use this file to say which queues lose messages. That is only advice, so they
// ignore failures. They use Kafka's protocol, and so need no --http.

// A TopicQueue is what such a command knows of a queue.
type TopicQueue struct {
	name    string
	offsets kadm.ShareOffsets
	configs map[string]string
}

// queuesOf returns the names of the queues that consume one of the topics or have their dead letters there. A node of an
// earlier release names all queues.
func queuesOf(ctx context.Context, cl *kgo.Client, topics []string) (names []string) {
	request := kmsg.NewPtrListGroupsRequest()
	request.TypesFilter = []string{"share"}
	request.UnknownTags.Set(record.TopicsTag, []byte(strings.Join(topics, ",")))
	_ = command.RetryElection(ctx, func() error { // A failure leaves no names.
		response, err := request.RequestWith(ctx, cl)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return err
		}
		for _, g := range response.Groups {
			if g.ProtocolType == "share" {
				names = append(names, g.Group)
			}
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// DescribeQueues returns at least those queues of the topics that the user may describe.
func DescribeQueues(ctx context.Context, cl *kgo.Client, topics ...string) (queues []TopicQueue) {
	ctx, cancel := context.WithTimeout(ctx, cli.DialTimeout)
	defer cancel()
	names := queuesOf(ctx, cl, topics)
	if len(names) == 0 {
		return nil
	}
	described, _ := kadm.NewClient(cl).DescribeShareGroupOffsets(ctx, names...)
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
			ConfigNames: []string{queueConfigOf[deadLettersFlag], queueConfigOf["hold-retention"]},
		})
	}
	configs := map[string]map[string]string{}
	if response, err := request.RequestWith(ctx, cl); err == nil {
		for _, resource := range response.Resources {
			configs[resource.ResourceName] = map[string]string{}
			for _, c := range resource.Configs {
				if c.Value != nil {
					configs[resource.ResourceName][c.Name] = strings.TrimSpace(*c.Value)
				}
			}
		}
	}
	for _, resource := range request.Resources {
		name := resource.ResourceName
		queues = append(queues, TopicQueue{name, described[name].Offsets, configs[name]})
	}
	return queues
}

// unsettled returns at most how many messages of a topic a trim takes from the queue. A nil plan takes all.
func (q *TopicQueue) unsettled(topic string, plan []TrimmedPartition) (count int64) {
	for partition, o := range q.offsets[topic] {
		cut := int64(math.MaxInt64)
		if i := slices.IndexFunc(plan, func(p TrimmedPartition) bool { return p.Partition == partition }); i >= 0 {
			cut = plan[i].After
		} else if plan != nil {
			continue
		}
		count += max(0, min(o.Lag, cut-max(o.StartOffset, 0)))
	}
	return count
}

// WarnAboutLosses names the queues that lose messages or dead letters by a trim, or with a nil plan by the
// deletion of a topic.
func WarnAboutLosses(g *cli.Globals, queues []TopicQueue, topic string, plan []TrimmedPartition) {
	for _, q := range queues {
		if count := q.unsettled(topic, plan); count > 0 {
			fmt.Fprintf(g.Err, "warning: queue %s loses up to %d unsettled messages of topic %s\n", command.Escape(q.name), count, topic)
		} else if q.configs[queueConfigOf[deadLettersFlag]] == topic {
			fmt.Fprintf(g.Err, "warning: topic %s holds the dead letters of queue %s; deleted ones cannot be redriven\n", topic, command.Escape(q.name))
		}
	}
}

// WarnAboutCleanup names the queues whose messages new configs of topics may remove.
func WarnAboutCleanup(ctx context.Context, g *cli.Globals, cl *kgo.Client, topics []string, configs map[string]string) {
	isLimit := func(name string) bool { return configs[name] != "" && configs[name] != "-1" }
	compacts := strings.Contains(configs["cleanup.policy"], "compact")
	if !compacts && !isLimit("retention.ms") && !isLimit("retention.bytes") {
		return
	}
	for _, q := range DescribeQueues(ctx, cl, topics...) {
		for _, topic := range topics {
			if atRisk := compacts && q.offsets[topic] != nil || q.unsettled(topic, nil) > 0; atRisk && !strings.EqualFold(q.configs[queueConfigOf["hold-retention"]], "true") {
				fmt.Fprintf(g.Err, "warning: retention and compaction of topic %s do not wait for queue %s; see 'stela queue alter --hold-retention'\n", topic, command.Escape(q.name))
			}
		}
	}
}

// A TrimmedPartition is a partition whose start moves forward.
type TrimmedPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    int64  `json:"before"` // the first offset before the trim
	After     int64  `json:"after"`
}
