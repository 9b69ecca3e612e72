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
	starts := &groupStarts{fromEnd: fromEnd, readCommitted: p["isolation.level"] == "read_committed"}
	return append(options, kgo.AutoCommitMarks(), kgo.OnOffsetsFetched(starts.commit), kgo.AdjustFetchOffsetsFn(starts.seek)), nil
}

// groupStarts commits where partitions without a committed offset start. Otherwise a group that ends before its first record would
// start at the end again, and skip what was written meanwhile.
type groupStarts struct {
	fromEnd, readCommitted bool

	before []*kgo.Record // stand for the record before each start of the current assignment
}

// commit finds the starts and commits them. Like any automatic commit it may fail, as in a rebalance, without ending the consumer.
func (s *groupStarts) commit(ctx context.Context, cl *kgo.Client, fetched *kmsg.OffsetFetchResponse) error {
	s.before = nil
	for _, topic := range fetched.Topics {
		uncommitted := slices.DeleteFunc(slices.Clone(topic.Partitions), func(p kmsg.OffsetFetchResponseTopicPartition) bool {
			return p.Offset >= 0 || p.ErrorCode != 0
		})
		if len(uncommitted) == 0 {
			continue
		}
		listed, _ := command.ListOffsets(ctx, s.lister(kadm.NewClient(cl)), topic.Topic)
		for _, partition := range uncommitted {
			if start, ok := listed.Lookup(topic.Topic, partition.Partition); ok && start.Err == nil {
				s.before = append(s.before, &kgo.Record{Topic: topic.Topic, Partition: partition.Partition, Offset: start.Offset - 1, LeaderEpoch: -1})
			}
		}
	}
	if len(s.before) > 0 {
		_ = cl.CommitRecords(ctx, s.before...)
	}
	return nil
}

func (s *groupStarts) lister(adm *kadm.Client) command.OffsetLister {
	switch {
	case !s.fromEnd:
		return adm.ListStartOffsets
	case s.readCommitted:
		return adm.ListCommittedOffsets
	}
	return adm.ListEndOffsets
}

// seek makes reading begin at the starts, since the end may have moved on. The client calls it after commit.
func (s *groupStarts) seek(_ context.Context, assigned map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	for _, r := range s.before {
		if _, ok := assigned[r.Topic][r.Partition]; ok {
			assigned[r.Topic][r.Partition] = kgo.NewOffset().At(r.Offset + 1)
		}
	}
	return assigned, nil
}
