package offlinecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
)

// A successor is the running cluster that has taken over.
type successor struct {
	kafka   *kgo.Client
	library *client.Client
}

// A successorTopic implements offline.Successor.
type successorTopic struct {
	successor
	name       string
	id         [16]byte
	partitions int
}

// topic asks for a topic by its name, because a list would leave out those that the user may not see.
func (s successor) topic(ctx context.Context, name string, id record.TopicID) (*successorTopic, error) {
	t := &successorTopic{successor: s, name: name, id: id}
	detail, err := t.describe(ctx)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return t, nil
	}
	if err == nil && detail.ID == t.id {
		t.partitions = len(detail.Partitions)
	}
	return t, err
}

func (t *successorTopic) describe(ctx context.Context) (kadm.TopicDetail, error) {
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	details, err := command.NewAdmin(t.kafka).ListTopicsWithInternal(ctx, t.name)
	if err == nil {
		err = details[t.name].Err
	}
	if err != nil {
		return kadm.TopicDetail{}, fmt.Errorf("describe topic %s: %w", t.name, err)
	}
	return details[t.name], nil
}

// Partitions implements offline.Successor.
func (t *successorTopic) Partitions() int { return t.partitions }

// EpochEnd implements offline.Successor.
func (t *successorTopic) EpochEnd(ctx context.Context, partition, epoch int32) (int32, record.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	var request kadm.OffsetForLeaderEpochRequest
	request.Add(t.name, partition, epoch)
	var end kadm.OffsetForLeaderEpoch
	err := command.RetryElection(ctx, func() error {
		ends, err := command.NewAdmin(t.kafka).OffsetForLeaderEpoch(ctx, request)
		var ok bool
		if end, ok = ends[t.name][partition]; err == nil && !ok {
			return kerr.LeaderNotAvailable
		}
		return errors.Join(err, end.Err)
	})
	return end.LeaderEpoch, record.Offset(end.EndOffset), err
}

// Shares implements offline.Successor.
func (t *successorTopic) Shares(ctx context.Context, with history.ID, partition int32, offset record.Offset) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	offsets := client.Offsets{}
	offsets.Set(t.name, partition, int64(offset))
	err := t.library.CheckHistory(ctx, with.Mark(t.name), offsets)
	if errors.Is(err, client.ErrLostHistory) {
		return false, nil
	}
	return err == nil, err
}

// AbortedAt implements offline.Successor. A fetch lists the aborted transactions that overlap its records.
func (t *successorTopic) AbortedAt(ctx context.Context, partition int32, offset record.Offset) (map[int64]record.Offset, error) {
	const patience, pause = 2 * time.Minute, 200 * time.Millisecond // A transaction times out after a minute by default.
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		got, err := t.fetch(ctx, partition, offset)
		switch {
		case errors.Is(err, kerr.OffsetOutOfRange): // It has deleted the earlier records, so it would not have these either.
			return map[int64]record.Offset{}, nil
		case err != nil && !kerr.IsRetriable(err):
			return nil, err
		case err == nil && (len(got.RecordBatches) > 0 || got.LastStableOffset == got.HighWatermark && got.HighWatermark == int64(offset)):
			aborted := map[int64]record.Offset{}
			for _, a := range got.AbortedTransactions {
				if a.FirstOffset < int64(offset) {
					aborted[a.ProducerID] = record.Offset(a.FirstOffset)
				}
			}
			return aborted, nil
		}
		if stopped := sleep.For(ctx, pause); stopped != nil {
			return nil, command.WithHint(fmt.Errorf("read at offset %d: %w", offset, errors.Join(err, stopped)), "repeat the command once the transactions that are open there have ended")
		}
	}
}

// fetch reads one committed batch from a partition's leader.
func (t *successorTopic) fetch(ctx context.Context, partition int32, offset record.Offset) (*kmsg.FetchResponseTopicPartition, error) {
	detail, err := t.describe(ctx)
	if err != nil {
		return nil, err
	}
	leader := detail.Partitions[partition]
	if leader.Err != nil {
		return nil, leader.Err
	}
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, int64(offset), 1
	request := kmsg.NewPtrFetchRequest()
	request.IsolationLevel, request.MaxBytes = 1, 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	response, err := request.RequestWith(ctx, t.kafka.Broker(int(leader.Leader)))
	if err != nil {
		return nil, err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return nil, errors.Join(errors.New("the response lacks the partition"), kerr.ErrorForCode(response.ErrorCode))
	}
	got := &response.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}
