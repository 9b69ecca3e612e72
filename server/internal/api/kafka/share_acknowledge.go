package kafka

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// ShareAcknowledge (key 79), versions 1 to 2.
//
// Behaviour: accepts, releases or rejects records of a share session, and responds once that is
// committed. If the session does not hold some of a partition's records, the error is
// INVALID_RECORD_STATE; the others are acknowledged all the same, so that they are not delivered
// twice. Session epoch -1 ends the session.
//
// Versions: 2 can renew locks.

func shareAcknowledge(r *request, in *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
	x := newShareExchange(r, stringOrEmpty(in.GroupID), in.IsRenewAck, in.ShareSessionEpoch)
	err := x.checkGroup()
	if err == nil && in.ShareSessionEpoch == initialEpoch {
		err = errShareSessionEpoch
	}
	if err == nil {
		x.session, _, err = r.enterShareSession(x.fetch.Group, stringOrEmpty(in.MemberID), in.ShareSessionEpoch, nil, nil)
	}
	if out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err); err != nil {
		return out
	}
	for i := range in.Topics {
		for _, p := range in.Topics[i].Partitions {
			batches := make([]ackBatch, len(p.AcknowledgementBatches))
			for j, b := range p.AcknowledgementBatches {
				batches[j] = ackBatch(b)
			}
			x.addAcks(sharePartition{in.Topics[i].TopicID, p.Partition}, batches)
		}
	}
	x.run().Release()
	x.finish()
	out.AcquisitionLockTimeoutMillis = x.lockMillis()
	for _, partitions := range x.byTopic() {
		topic := kmsg.NewShareAcknowledgeResponseTopic()
		topic.TopicID = partitions[0].topic
		for _, result := range partitions {
			p := kmsg.NewShareAcknowledgeResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = result.index, r.recordCode(result.ackErr, partitionErrorCode(result.ackErr)), errorMessage(result.ackErr)
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = -1, -1
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// A shareExchange is the part that ShareFetch and ShareAcknowledge have in common. It checks
// permissions itself, because a session fetches partitions that the request does not name.
type shareExchange struct {
	request *request
	session *shareSession
	renews  bool
	closes  bool // the request ends the session
	fetch   queue.Fetch
	reads   topicAccess
	results map[sharePartition]*shareResult
}

// A shareResult is one partition of the response.
type shareResult struct {
	sharePartition

	err, ackErr error
	delivered   *queue.Delivered // nil without records
}

type ackBatch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func newShareExchange(r *request, group string, renews bool, epoch int32) *shareExchange {
	return &shareExchange{request: r, renews: renews, closes: epoch == finalEpoch, fetch: queue.Fetch{Group: group}, results: map[sharePartition]*shareResult{}}
}

func (x *shareExchange) checkGroup() error {
	if x.request.connection.server.config.Access != nil && !x.request.allowsGroup(access.Read, x.fetch.Group) {
		return errGroupAccess
	}
	return nil
}

func (x *shareExchange) lockMillis() int32 {
	return int32(x.request.broker().View().Group(x.fetch.Group).Options.LockDuration.Milliseconds())
}

// result adds a partition to the response.
func (x *shareExchange) result(p sharePartition) *shareResult {
	if x.results[p] == nil {
		x.results[p] = &shareResult{sharePartition: p}
	}
	return x.results[p]
}

func (x *shareExchange) resultOf(p *broker.Partition) *shareResult {
	return x.result(sharePartition{p.Topic().ID, p.Number()})
}

// partition finds a partition that the client may read. The permission comes first, so that a client
// without it does not learn which partitions a topic has.
func (x *shareExchange) partition(p sharePartition) (*broker.Partition, error) {
	r := x.request
	topic := r.broker().View().TopicByID(p.topic)
	if topic == nil {
		return nil, r.broker().Metadata().NotFoundError(meta.ErrUnknownTopicID)
	}
	if err := x.reads.check(r.connection, r.apiName(), access.Read, topic.Name); err != nil {
		return nil, err
	}
	return r.broker().PartitionOf(topic, p.index)
}

func (x *shareExchange) addAcks(p sharePartition, batches []ackBatch) {
	found, err := x.partition(p)
	acks := queue.Acks{Partition: found}
	if err == nil {
		acks.List, err = x.decodeAcks(batches)
	}
	if result := x.result(p); err != nil {
		result.ackErr = err
		return
	}
	acks.List = withoutDeleted(acks.List, found)
	if x.closes {
		acks.List = withoutLeftovers(acks.List)
	}
	x.fetch.Acks = append(x.fetch.Acks, acks)
}

// withoutLeftovers drops the releases after the last record that a closing worker has settled. Clients
// add those for whatever they have fetched ahead, so the end of the session decides about last attempts.
func withoutLeftovers(acks []delivery.Ack) []delivery.Ack {
	isRelease := func(ack delivery.Ack) bool { return ack.Outcome == delivery.Release }
	n := len(acks)
	for n > 0 && (isRelease(acks[n-1]) || acks[n-1].Outcome == delivery.Gap) {
		n--
	}
	return acks[:n+len(slices.DeleteFunc(acks[n:], isRelease))]
}

// finish ends the session if the request asks for that.
func (x *shareExchange) finish() {
	if !x.closes {
		return
	}
	for p, err := range x.request.connection.server.endShareSession(x.session, true) {
		if result := x.results[sharePartition{p.Topic().ID, p.Number()}]; result != nil {
			result.ackErr = cmp.Or(result.ackErr, err)
		}
	}
}

// withoutDeleted drops the acknowledgements of records that the partition no longer has. Their locks
// ended with them, and like Kafka this does not report that as the worker's error.
func withoutDeleted(acks []delivery.Ack, p *broker.Partition) []delivery.Ack {
	start, err := p.LogStart()
	if err != nil {
		return acks // The queue meets the same error, and reports it.
	}
	acks = slices.DeleteFunc(acks, func(ack delivery.Ack) bool { return ack.Last < start })
	if len(acks) > 0 {
		acks[0].First = max(acks[0].First, start)
	}
	return acks
}

// decodeAcks checks batches, which have either one type or one for each offset.
func (x *shareExchange) decodeAcks(batches []ackBatch) (acks []delivery.Ack, err error) {
	highest, previous := delivery.Reject, int64(-1)
	if x.renews {
		highest = delivery.Renew
	}
	for _, b := range batches {
		types := b.AcknowledgeTypes
		if b.FirstOffset <= previous || b.LastOffset < b.FirstOffset || b.LastOffset >= math.MaxInt64>>1 ||
			len(types) != 1 && int64(len(types)) != b.LastOffset-b.FirstOffset+1 {
			return nil, fmt.Errorf("acknowledgements must ascend, and have one type or one for each offset: %w", apierr.ErrInvalidRequest)
		}
		for i, kind := range types {
			offset, outcome := record.Offset(b.FirstOffset)+record.Offset(i), delivery.Outcome(kind)
			if outcome > highest || len(acks) >= maxPartitions {
				return nil, fmt.Errorf("too many acknowledgements, or type %d is not allowed in this request: %w", kind, apierr.ErrInvalidRequest)
			}
			if i == 0 || kind != types[i-1] {
				acks = append(acks, delivery.Ack{First: offset, Outcome: outcome})
			}
			acks[len(acks)-1].Last = offset
		}
		acks[len(acks)-1].Last, previous = record.Offset(b.LastOffset), b.LastOffset
	}
	return acks, nil
}

// run carries out the fetch, and fills in the results of its acknowledgements.
func (x *shareExchange) run() *queue.Fetched {
	x.fetch.Worker = x.session.worker
	fetched := x.request.queues().Fetch(x.request.ctx, &x.fetch)
	for i := range x.fetch.Acks {
		acks := &x.fetch.Acks[i]
		result := x.resultOf(acks.Partition)
		result.ackErr = cmp.Or(result.ackErr, acks.Err, cmp.Or(acks.Rejected...))
	}
	x.fetch.Acks = nil
	return fetched
}

// byTopic returns the results, grouped by their topics.
func (x *shareExchange) byTopic() (topics [][]*shareResult) {
	positions := map[record.TopicID]int{}
	for _, result := range x.results {
		i, known := positions[result.topic]
		if !known {
			i, positions[result.topic], topics = len(topics), len(topics), append(topics, nil)
		}
		topics[i] = append(topics[i], result)
	}
	for _, partitions := range topics {
		slices.SortFunc(partitions, func(a, b *shareResult) int { return cmp.Compare(a.index, b.index) })
	}
	return topics
}
