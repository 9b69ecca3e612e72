package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
)

// staleFor is how long a leader misses changes at least: more than a pass of retention.
const staleFor = 75 * time.Second

// A relaxedTopic has a config that removes records, until it is changed to one that keeps them.
type relaxedTopic struct {
	name                  string
	config, strict, loose string
	acked                 []int64 // the offsets of the records that were written after the change
}

// staleMetadata cuts the link between a shard's leader and the controller. The third node keeps both
// in office. The controller then confirms changes that protect the records of some topics, and all
// records that are written afterwards must stay.
func staleMetadata(c *Cluster, random *rand.Rand) (string, error) {
	w := c.NewWorkload(nil, 0)
	client, err := kgo.NewClient(w.options(kgo.ProducerLinger(0), kgo.DisableIdempotentWrite())...)
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), readWithin)
	defer cancel()
	admin, id := kadm.NewClient(client), random.Uint32()
	topics := []*relaxedTopic{
		{config: "retention.ms", strict: "1000", loose: "-1"},
		{config: "cleanup.policy", strict: "compact", loose: "delete"},
		{config: "retention.bytes", strict: "0", loose: "-1"},
	}
	var names []string
	for _, t := range topics {
		t.name = fmt.Sprint("relaxed-", id, "-", t.config)
		names = append(names, t.name)
		if _, err := admin.CreateTopic(ctx, 1, -1, map[string]*string{t.config: &t.strict, "segment.ms": new("1000")}, t.name); err != nil {
			return "nothing: a topic was not created: " + err.Error(), nil
		}
	}
	defer func() { _, _ = admin.DeleteTopics(ctx, names...) }()

	leader, controller, err := c.separateRoles(ctx, admin, names[random.IntN(len(names))])
	if err != nil || leader == controller {
		return "nothing: the controller leads the shard", err
	}
	reconnect := c.partition(leader, []string{hostOf(controller)})
	for _, t := range topics {
		t.relaxAndWrite(ctx, client, controller)
	}
	sleepFor := staleFor + time.Duration(random.Int64N(int64(time.Minute)))
	_ = sleep.For(ctx, sleepFor) // the checks report a timeout
	reconnect()

	var lost []error
	records := 0
	for _, t := range topics {
		records += len(t.acked)
		lost = append(lost, t.check(ctx, w))
	}
	return fmt.Sprintf("node %d missed the changes of controller %d that protect %d records", leader, controller, records), errors.Join(lost...)
}

// separateRoles returns the leader of a topic and the controller. If one node is both, it is restarted
// a few times, since it hands each role to some other node when it stops.
func (c *Cluster) separateRoles(ctx context.Context, admin *kadm.Client, topic string) (leader, controller int32, err error) {
	for range 5 {
		if err := c.AwaitReady(readyTimeout); err != nil {
			return 0, 0, err
		}
		metadata, err := admin.Metadata(ctx, topic)
		if err != nil {
			return 0, 0, fmt.Errorf("find the leader and the controller: %w", err)
		}
		leader, controller = metadata.Topics[topic].Partitions[0].Leader, metadata.Controller
		switch {
		case leader <= 0 || controller <= 0:
		case leader != controller:
			return leader, controller, nil
		default:
			if err := errors.Join(c.Stop(leader), c.Boot(leader)); err != nil {
				return 0, 0, err
			}
		}
		_ = sleep.For(ctx, time.Second) // the next request reports a timeout
	}
	return 0, 0, nil
}

// relaxAndWrite changes the topic's config at the controller. If that is confirmed, it writes several
// records with one key.
func (t *relaxedTopic) relaxAndWrite(ctx context.Context, client *kgo.Client, controller int32) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: t.config, Op: kmsg.IncrementalAlterConfigOpSet, Value: &t.loose}},
	}}
	response, err := request.RequestWith(ctx, client.Broker(int(controller)))
	if err != nil || kerr.ErrorForCode(response.Resources[0].ErrorCode) != nil {
		return
	}
	for range 3 {
		if r, err := client.ProduceSync(ctx, &kgo.Record{Topic: t.name, Key: []byte("key"), Value: []byte("value")}).First(); err == nil {
			t.acked = append(t.acked, r.Offset)
		}
	}
}

// check returns an error unless the topic has all acknowledged records.
func (t *relaxedTopic) check(ctx context.Context, w *Workload) error {
	if len(t.acked) == 0 {
		return nil
	}
	client, err := kgo.NewClient(w.options(
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.name: {0: kgo.NewOffset().At(0)}}), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
	)...)
	if err != nil {
		return err
	}
	defer client.Close()
	var read []int64
	for removed := false; !removed && (len(read) == 0 || slices.Max(read) < slices.Max(t.acked)); {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("read topic %s: %w", t.name, ctx.Err())
		}
		fetches.EachRecord(func(r *kgo.Record) { read = append(read, r.Offset) })
		removed = errors.Is(fetches.Err(), kerr.OffsetOutOfRange)
	}
	if slices.ContainsFunc(t.acked, func(offset int64) bool { return !slices.Contains(read, offset) }) {
		return fmt.Errorf("LOST: offsets %v were acknowledged after %s=%s was confirmed, and %v are left", t.acked, t.config, t.loose, read)
	}
	return nil
}
