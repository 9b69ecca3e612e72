package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/displayonly"
)

// progressPeriod is the least time between two commits of a member. It is a little below two heartbeats.
const progressPeriod = 750 * time.Millisecond

// A display is what a member has committed of Membership.Progress.
type display struct {
	offsets   Offsets // nil if the member has committed nothing since it last joined
	triedAt   time.Time
	inspected bool // the offsets from before the member's start were looked at
}

// showProgress commits the member's progress if that has changed. The next call repeats a commit that has failed.
func (m *member) showProgress(ctx context.Context) {
	if m.Progress == nil || time.Since(m.shown.triedAt) < progressPeriod {
		return
	}
	offsets := m.Progress()
	if maps.EqualFunc(offsets, m.shown.offsets, slices.Equal) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	if !m.shown.inspected {
		m.reportForeignOffsets(ctx)
	}
	m.shown.triedAt = time.Now()
	if err := m.commit(ctx, m.id, m.generation, offsets); err != nil {
		m.logger.Debug("progress cannot be committed yet", "group", m.Group, "error", err)
		return
	}
	m.shown.offsets = offsets
}

// showLastProgress commits after the member has left, which succeeds only if it was the last one. Unlike a
// member's commit, it also works during a rebalance.
func (m *member) showLastProgress(ctx context.Context) {
	if m.Progress == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, memberHeartbeat)
	defer cancel()
	if offsets := m.Progress(); len(offsets) > 0 {
		_ = m.commit(ctx, "", -1, offsets) // If this fails, the lag is too high by about a second of records.
	}
}

// reportForeignOffsets warns of offsets that an operator has set while the server could not know the group's purpose.
func (m *member) reportForeignOffsets(ctx context.Context) {
	committed, err := kadm.NewClient(m.kafka).FetchOffsets(ctx, m.Group)
	m.shown.inspected = err == nil
	if slices.ContainsFunc(committed.Sorted(), func(o kadm.OffsetResponse) bool { return o.At >= 0 && o.Metadata != displayonly.Metadata }) {
		m.logger.Warn("the offsets that were set for this group have no effect: "+displayonly.Reason, "group", m.Group)
	}
}

func (m *member) commit(ctx context.Context, id string, generation int32, offsets Offsets) error {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group, request.MemberID, request.Generation = m.Group, id, generation
	names := slices.Sorted(maps.Keys(offsets))
	known, err := kadm.NewClient(m.kafka).ListTopics(ctx, names...) // The newest version of the request names topics by id.
	if err != nil {
		return err
	}
	for _, topic := range names {
		committed := kmsg.OffsetCommitRequestTopic{Topic: topic, TopicID: known[topic].ID}
		for partition, offset := range offsets[topic] {
			committed.Partitions = append(committed.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: int32(partition), Offset: offset, LeaderEpoch: -1, Metadata: new(displayonly.Metadata),
			})
		}
		request.Topics = append(request.Topics, committed)
	}
	response, err := request.RequestWith(ctx, m.kafka)
	if err != nil {
		return err
	}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}
