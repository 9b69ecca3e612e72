package kafka

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// ShareFetch (key 78), versions 1 to 2.
//
// Behaviour: acknowledges records as ShareAcknowledge does, and locks the next ones of the session's
// partitions. It returns as soon as there is one record, whatever min bytes says, and a request with
// acknowledgements does not wait for records. The response has the batches that contain the locked
// records, and their ranges. Max records is exceeded up to the end of a batch. With max bytes 0
// it locks nothing and returns at once, as Kafka does.
//
// Versions: 2 can renew locks, and can make max records a strict limit.

const keyShareFetch = 78

// shareFetch answers a request. Like fetch, it sends the batches without copying them. An error
// closes the connection.
func shareFetch(r *request, in *kmsg.ShareFetchRequest) error {
	x := newShareExchange(r, stringOrEmpty(in.GroupID), in.IsRenewAck, in.ShareSessionEpoch)
	if err := x.prepareFetch(in); err != nil {
		clear(x.results)
		return x.respond(err)
	}
	server := r.connection.server
	memory := &fetchMemory{budget: server.responseMemory, total: server.limits.TotalResponseBytes, quota: r.quota}
	x.fetch.Memory = memory
	fetched := x.runWhileAllowed()
	defer func() {
		fetched.Release()
		memory.GiveBack()
	}()
	if len(fetched.Partitions) == 0 && memory.missing > 0 {
		fetched.Release()
		if err := memory.await(r.ctx, server); err != nil {
			return fmt.Errorf("%d bytes for a share fetch response: %w", memory.missing, err)
		}
		x.fetch.Wait = 0
		fetched = x.run()
	}
	if err := x.addDelivered(fetched); err != nil {
		return err
	}
	x.finish()
	if r.quota != nil {
		r.quota.resume()
	}
	r.connection.holdsMemory.Store(memory.reserved > 0)
	return x.respond(nil)
}

// prepareFetch enters the session and builds the fetch. An error rejects the whole request.
func (x *shareExchange) prepareFetch(in *kmsg.ShareFetchRequest) (err error) {
	const recordLimit = 1 // the acquire mode
	r := x.request
	if err := x.checkGroup(); err != nil {
		return err
	}
	var added, forgotten, partitions []sharePartition
	for i := range in.Topics {
		for _, p := range in.Topics[i].Partitions {
			named := sharePartition{in.Topics[i].TopicID, p.Partition}
			if added = append(added, named); len(p.AcknowledgementBatches) > 0 && in.ShareSessionEpoch == initialEpoch {
				return fmt.Errorf("a new session has nothing to acknowledge: %w", apierr.ErrInvalidRequest)
			} else if len(p.AcknowledgementBatches) > 0 {
				x.addAcks(named, p.AcknowledgementBatches)
			} else if in.ShareSessionEpoch == initialEpoch {
				x.result(named)
			}
		}
	}
	for _, t := range in.ForgottenTopicsData {
		for _, index := range t.Partitions {
			forgotten = append(forgotten, sharePartition{t.TopicID, index})
		}
	}
	if x.session, partitions, err = r.enterShareSession(x.fetch.Group, stringOrEmpty(in.MemberID), in.ShareSessionEpoch, added, forgotten); err != nil {
		return err
	}
	if in.IsRenewAck || in.MaxRecords <= 0 || in.MaxBytes <= 0 {
		return nil
	}
	most := r.connection.server.limits.FetchResponseBytes
	if r.quota != nil {
		if most = r.quota.fetchable(most); most == 0 {
			return nil
		}
	}
	x.fetch.Request = delivery.Request{MaxRecords: int(in.MaxRecords), MaxBytes: min(int(in.MaxBytes), most), WholeBatches: in.ShareAcquireMode != recordLimit}
	x.fetch.Wait = min(milliseconds(in.MaxWaitMillis), maxTimeout)
	for _, p := range partitions {
		if found, err := x.partition(p); err != nil {
			x.result(p).err = err
		} else {
			x.fetch.Partitions = append(x.fetch.Partitions, found)
		}
	}
	return nil
}

// runWhileAllowed is run, but stops waiting when the client loses a permission or its login expires.
func (x *shareExchange) runWhileAllowed() (fetched *queue.Fetched) {
	r := x.request
	if expires := r.connection.authentication.expires; !expires.IsZero() {
		x.fetch.Wait = min(x.fetch.Wait, time.Until(expires))
	}
	if r.rules == nil || x.fetch.Wait <= revocationInterval {
		return x.run()
	}
	isDenied := func(p *broker.Partition) bool { return !r.wouldAllow(access.Read, access.Topic, p.Topic().Name) }
	r.whileAllowed(func() bool {
		return r.wouldAllow(access.Read, access.Group, x.fetch.Group) && !slices.ContainsFunc(x.fetch.Partitions, isDenied)
	}, func() { fetched = x.run() })
	return fetched
}

// addDelivered adds the records to the response, and withdraws those that must not be sent after
// all. An error closes the connection.
func (x *shareExchange) addDelivered(fetched *queue.Fetched) error {
	r, c := x.request, x.request.connection
	closing := cmp.Or(c.checkLease(keyShareFetch), c.session.Load().Check())
	if c.ctx.Err() != nil {
		closing = net.ErrClosed
	}
	all := closing
	if !c.server.noteLocks(x.session, fetched.Partitions) {
		all = apierr.ErrNotLeader
	}
	rulesChanged := c.server.accessRules() != r.rules
	lostGroup := rulesChanged && x.checkGroup() != nil
	for i := range fetched.Partitions {
		d, reason := &fetched.Partitions[i], all
		if lostGroup {
			// Java's consumer fails on a group's error in a partition, and an error of the whole response
			// would disown the committed acknowledgements. The next request reports the revocation.
			r.queues().Withdraw(&x.fetch, d, errGroupAccess)
			continue
		}
		if reason == nil && rulesChanged {
			reason = x.reads.check(c, r.apiName(), access.Read, d.Partition.Topic().Name)
		}
		if reason != nil {
			r.queues().Withdraw(&x.fetch, d, reason)
		}
		result := x.resultOf(d.Partition)
		result.err, result.delivered = d.Err, d
	}
	return closing
}

// respond encodes the response and writes it with the batches.
func (x *shareExchange) respond(rejection error) error {
	r := x.request
	out := &fetchResponse{flexible: true}
	out.bytes = appendResponseHeader(make([]byte, 0, 128+64*len(x.results)), r.correlation, true)
	throttle := len(out.bytes)
	out.int32(0)
	out.int16(r.code(rejection))
	out.nullableString(errorMessage(rejection))
	out.int32(x.lockMillis())
	topics := x.byTopic()
	out.arrayLength(len(topics))
	for _, partitions := range topics {
		out.bytes = append(out.bytes, partitions[0].topic[:]...)
		out.arrayLength(len(partitions))
		for _, result := range partitions {
			x.appendPartition(out, result)
		}
		out.emptyTags()
	}
	out.arrayLength(0) // Clients ask for the addresses of new leaders.
	out.emptyTags()
	binary.BigEndian.PutUint32(out.bytes, uint32(len(out.bytes)-4+out.total))
	if r.quota != nil {
		r.quota.throttleFetch(out)
		binary.BigEndian.PutUint32(out.bytes[throttle:], uint32(r.quota.milliseconds()))
	}
	return r.connection.write(out.pieces())
}

func (x *shareExchange) appendPartition(out *fetchResponse, result *shareResult) {
	r := x.request
	code := partitionErrorCode(result.err)
	if code == kerr.RequestTimedOut.Code { // Java's consumer fails on this code here.
		code = kerr.NotLeaderForPartition.Code
	}
	out.int32(result.index)
	out.int16(r.recordCode(result.err, code))
	out.nullableString(errorMessage(result.err))
	out.int16(r.recordCode(result.ackErr, partitionErrorCode(result.ackErr)))
	out.nullableString(errorMessage(result.ackErr))
	out.int32(-1) // the current leader and its epoch
	out.int32(-1)
	out.emptyTags()
	var d delivery.Delivery
	if result.delivered != nil {
		d = result.delivered.Delivery
	}
	if out.arrayLength(d.Bytes); d.Bytes > 0 {
		out.batchOffsets, out.batches, out.total = append(out.batchOffsets, len(out.bytes)), append(out.batches, batchParts(&d)), out.total+d.Bytes
		counters := r.connection.server.metrics.Topic(result.delivered.Partition.Topic().Name)
		counters.FetchedBytes.Add(int64(d.Bytes))
		counters.FetchedRecords.Add(int64(d.Records))
	}
	out.arrayLength(len(d.Ranges))
	for _, locked := range d.Ranges {
		out.int64(int64(locked.First))
		out.int64(int64(locked.Last))
		out.int16(int16(locked.Deliveries))
		out.emptyTags()
	}
	out.emptyTags()
}

func batchParts(d *delivery.Delivery) [][]byte {
	parts := make([][]byte, len(d.Batches))
	for i, batch := range d.Batches {
		parts[i] = batch
	}
	return parts
}
