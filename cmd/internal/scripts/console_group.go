package scripts

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

// commits reports whether the offsets of what was read are committed.
func (p properties) commits() bool {
	return p["group.id"] != "" && cmp.Or(p["enable.auto.commit"], "true") == "true"
}

// member returns the options of a member of a group. Without committed offsets it starts at the end, or else at the beginning.
func (p properties) member(fromEnd bool) ([]kgo.Opt, error) {
	options := []kgo.Opt{kgo.ConsumerGroup(p["group.id"]), kgo.BlockRebalanceOnPoll()}
	switch protocol := cmp.Or(p["group.protocol"], "classic"); strings.ToLower(protocol) {
	case "classic":
	case "consumer":
		options = append(options, kgo.ServerSideBalancer())
	default:
		return nil, command.Usagef("group.protocol is %q; use classic or consumer", protocol)
	}
	if !p.commits() {
		return append(options, kgo.DisableAutoCommit()), nil
	}
	return append(options, kgo.AutoCommitMarks(), kgo.OnOffsetsFetched(func(ctx context.Context, cl *kgo.Client, fetched *kmsg.OffsetFetchResponse) error {
		adm := kadm.NewClient(cl)
		list := adm.ListEndOffsets
		if !fromEnd {
			list = adm.ListStartOffsets
		} else if p["isolation.level"] == "read_committed" {
			list = adm.ListCommittedOffsets
		}
		commitStarts(ctx, cl, fetched, list)
		return nil
	})), nil
}

// commitStarts commits where partitions without a committed offset start. Otherwise a group that ends before its first record would
// start at the end again, and skip what was written meanwhile. Like any automatic commit it may fail, as in a rebalance, without
// ending the consumer; the next assignment tries again.
func commitStarts(ctx context.Context, cl *kgo.Client, fetched *kmsg.OffsetFetchResponse, list command.OffsetLister) {
	var starts []*kgo.Record // each as the record before it
	for _, topic := range fetched.Topics {
		uncommitted := slices.DeleteFunc(slices.Clone(topic.Partitions), func(p kmsg.OffsetFetchResponseTopicPartition) bool {
			return p.Offset >= 0 || p.ErrorCode != 0
		})
		if len(uncommitted) == 0 {
			continue
		}
		listed, _ := command.ListOffsets(ctx, list, topic.Topic)
		for _, partition := range uncommitted {
			if start, ok := listed.Lookup(topic.Topic, partition.Partition); ok && start.Err == nil {
				starts = append(starts, &kgo.Record{Topic: topic.Topic, Partition: partition.Partition, Offset: start.Offset - 1, LeaderEpoch: -1})
			}
		}
	}
	if len(starts) > 0 {
		_ = cl.CommitRecords(ctx, starts...)
	}
}
