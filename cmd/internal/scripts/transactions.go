package scripts

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
)

var transactionsScript = script{
	name: "kafka-transactions", summary: "list transactions, and find and abort those that hang",
	options: slices.Concat(connectionOptions, []option{
		{name: "list", isWord: true, help: "list transactional ids"},
		{name: "describe", isWord: true, help: "show the transaction of --transactional-id"},
		{name: "describe-producers", isWord: true, help: "show who writes to --topic and --partition"},
		{name: "find-hanging", isWord: true, help: "find transactions in --topic, or on --broker-id, that no coordinator will end"},
		{name: "abort", isWord: true, help: "end the transaction that begins at --start-offset of --topic and --partition"},
		{name: "forceTerminateTransaction", isWord: true, help: "abort the transaction of --transactional-id, and fence its producer"},
		{name: "transactional-id", value: "ID", help: "a transactional id"},
		{name: "transactionalId", value: "ID", alias: "transactional-id"},
		{name: "topic", value: "TOPIC", help: "a topic"},
		{name: "partition", value: "NUMBER", help: "a partition of the topic"},
		{name: "start-offset", value: "OFFSET", help: "as find-hanging and describe-producers print it"},
		{name: "broker-id", value: "ID", help: "only partitions with a replica on this broker"},
		{name: "duration-filter", value: "MS", help: "list only transactions that take longer"},
		{name: "max-transaction-timeout", value: "MINUTES", help: "find only transactions that are older; the default is 15"},
		{name: "producer-id", value: "ID", refusal: "use --start-offset"},
		{name: "producer-epoch", value: "EPOCH", refusal: "use --start-offset"},
		{name: "coordinator-epoch", value: "EPOCH", refusal: "use --start-offset"},
	}),
	run: runTransactions,
}

func runTransactions(ctx context.Context, c *call) error {
	action, err := c.action("list", "describe", "describe-producers", "find-hanging", "abort", "forceTerminateTransaction")
	if err != nil {
		return err
	}
	needs := map[string][]string{
		"describe": {"transactional-id"}, "describe-producers": {"topic", "partition"}, "abort": {"topic", "partition", "start-offset"},
		"forceTerminateTransaction": {"transactional-id"},
	}
	if err := c.require(needs[action]...); err != nil {
		return err
	}
	if action == "find-hanging" && !c.has("topic") && (!c.has("broker-id") || c.has("partition")) {
		return command.Usagef("find-hanging needs --topic, or --broker-id without --partition")
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	switch action {
	case "list":
		return c.listTransactions(ctx, adm)
	case "describe":
		return c.describeTransaction(ctx, adm)
	case "describe-producers":
		return c.describeProducers(ctx, adm)
	case "find-hanging":
		return c.findHanging(ctx, adm)
	case "forceTerminateTransaction":
		return c.fenceProducer(ctx, adm)
	default:
		return c.abortTransaction(ctx, adm)
	}
}

func (c *call) listTransactions(ctx context.Context, adm *kadm.Client) error {
	least, err := c.number("duration-filter", -1)
	if err != nil {
		return err
	}
	listed, err := command.ListTransactions(ctx, adm)
	if err != nil {
		return err
	}
	var old kadm.DescribedTransactions
	if least >= 0 && len(listed) > 0 {
		if old, err = adm.DescribeTransactions(ctx, slices.Collect(maps.Keys(listed))...); err != nil {
			return fmt.Errorf("describe transactions: %w", err)
		}
	}
	t := &table{header: []string{"TransactionalId", "Coordinator", "ProducerId", "TransactionState"}}
	for _, l := range listed.Sorted() {
		isOpen := l.State == "Ongoing" || strings.HasPrefix(l.State, "Prepare")
		if least >= 0 && (!isOpen || time.Now().UnixMilli()-old[l.TxnID].StartTimestamp <= least) {
			continue
		}
		t.rows = append(t.rows, []string{l.TxnID, fmt.Sprint(l.Coordinator), fmt.Sprint(l.ProducerID), l.State})
	}
	t.writeTabbed(c.out)
	return nil
}

// transaction returns what the coordinator knows of --transactional-id.
func (c *call) transaction(ctx context.Context, adm *kadm.Client) (kadm.DescribedTransaction, error) {
	id := c.text("transactional-id")
	described, err := adm.DescribeTransactions(ctx, id)
	if err == nil {
		err = described[id].Err
	}
	if err != nil {
		return kadm.DescribedTransaction{}, fmt.Errorf("describe transactional id %s: %w", id, err)
	}
	return described[id], nil
}

func (c *call) describeTransaction(ctx context.Context, adm *kadm.Client) error {
	d, err := c.transaction(ctx, adm)
	if err != nil {
		return err
	}
	start, duration := "None", "None"
	if d.StartTimestamp > 0 {
		start, duration = fmt.Sprint(d.StartTimestamp), fmt.Sprint(time.Now().UnixMilli()-d.StartTimestamp)
	}
	var partitions []string
	for _, topic := range d.Topics.Sorted() {
		for _, p := range topic.Partitions {
			partitions = append(partitions, fmt.Sprintf("%s-%d", topic.Topic, p))
		}
	}
	t := &table{
		header: []string{
			"CoordinatorId", "TransactionalId", "ProducerId", "ProducerEpoch", "TransactionState", "TransactionTimeoutMs", "CurrentTransactionStartTimeMs",
			"TransactionDurationMs", "TopicPartitions",
		},
		rows: [][]string{{
			fmt.Sprint(d.Coordinator), d.TxnID, fmt.Sprint(d.ProducerID), fmt.Sprint(d.ProducerEpoch), d.State, fmt.Sprint(d.TimeoutMillis), start, duration,
			strings.Join(partitions, ","),
		}},
	}
	t.writeTabbed(c.out)
	return nil
}

// fenceProducer takes over a transactional id, which makes the coordinator abort its open transaction.
func (c *call) fenceProducer(ctx context.Context, adm *kadm.Client) error {
	d, err := c.transaction(ctx, adm) // first, or a mistyped id would be created
	if err != nil {
		return err
	}
	// A short timeout, because the cluster may no longer allow that of the producer. The next producer sets its own.
	producer, err := c.client(ctx, kgo.TransactionalID(d.TxnID), kgo.TransactionTimeout(time.Second))
	if err != nil {
		return err
	}
	defer producer.Close()
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	if _, _, err := producer.ProducerID(ctx); err != nil {
		return fmt.Errorf("fence the producer of %s: %w", d.TxnID, err)
	}
	return nil
}

// producers returns who writes to what --topic, --partition and --broker-id select.
func (c *call) producers(ctx context.Context, adm *kadm.Client) ([]kadm.DescribedProducer, error) {
	selected, err := adm.ListTopics(ctx, c.texts("topic")...)
	if err == nil {
		err = selected.Error()
	}
	if err != nil {
		return nil, fmt.Errorf("list partitions: %w", err)
	}
	partition, err := c.number("partition", -1)
	if err != nil {
		return nil, err
	}
	broker, err := c.number("broker-id", -1)
	if err != nil {
		return nil, err
	}
	wanted := kadm.TopicsSet{}
	selected.EachPartition(func(p kadm.PartitionDetail) {
		if (partition < 0 || int64(p.Partition) == partition) && (broker < 0 || slices.Contains(p.Replicas, int32(broker))) {
			wanted.Add(p.Topic, p.Partition)
		}
	})
	if len(wanted) == 0 {
		return nil, command.WithHint(fmt.Errorf("there are no such partitions"), "list them with kafka-topics.sh --describe")
	}
	described, err := adm.DescribeProducers(ctx, wanted)
	if err != nil {
		return nil, fmt.Errorf("describe producers: %w", err)
	}
	var all []kadm.DescribedProducer
	for _, p := range described.SortedPartitions() {
		if p.Err != nil {
			return nil, fmt.Errorf("describe producers of %s-%d: %w", p.Topic, p.Partition, command.WithMessage(p.Err, p.ErrMessage))
		}
		all = append(all, p.ActiveProducers.Sorted()...)
	}
	return all, nil
}

func (c *call) describeProducers(ctx context.Context, adm *kadm.Client) error {
	producers, err := c.producers(ctx, adm)
	if err != nil {
		return err
	}
	t := &table{header: []string{"ProducerId", "ProducerEpoch", "LatestCoordinatorEpoch", "LastSequence", "LastTimestamp", "CurrentTransactionStartOffset"}}
	for _, p := range producers {
		start := "None"
		if p.CurrentTxnStartOffset >= 0 {
			start = fmt.Sprint(p.CurrentTxnStartOffset)
		}
		t.rows = append(t.rows, []string{
			fmt.Sprint(p.ProducerID), fmt.Sprint(p.ProducerEpoch), fmt.Sprint(p.CoordinatorEpoch), fmt.Sprint(p.LastSequence), fmt.Sprint(p.LastTimestamp), start,
		})
	}
	t.writeTabbed(c.out)
	return nil
}

// findHanging prints old transactions that their coordinator does not know, and so will not end.
func (c *call) findHanging(ctx context.Context, adm *kadm.Client) error {
	minutes, err := c.number("max-transaction-timeout", 15)
	if err != nil {
		return err
	}
	producers, err := c.producers(ctx, adm)
	if err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	producers = slices.DeleteFunc(producers, func(p kadm.DescribedProducer) bool {
		return p.CurrentTxnStartOffset < 0 || now-p.LastTimestamp <= minutes*time.Minute.Milliseconds()
	})
	t := &table{header: []string{"Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset", "LastTimestamp", "Duration(min)"}}
	if len(producers) > 0 {
		known, err := knownTransactions(ctx, adm, producers)
		if err != nil {
			return err
		}
		for _, p := range producers {
			if !known[p.ProducerID].Lookup(p.Topic, p.Partition) {
				t.rows = append(t.rows, []string{
					p.Topic, fmt.Sprint(p.Partition), fmt.Sprint(p.ProducerID), fmt.Sprint(p.ProducerEpoch), fmt.Sprint(p.CoordinatorEpoch),
					fmt.Sprint(p.CurrentTxnStartOffset), fmt.Sprint(p.LastTimestamp), fmt.Sprint((now - p.LastTimestamp) / time.Minute.Milliseconds()),
				})
			}
		}
	}
	t.writeTabbed(c.out)
	return nil
}

// knownTransactions returns the partitions of the transactions that coordinators know, by producer.
func knownTransactions(ctx context.Context, adm *kadm.Client, producers []kadm.DescribedProducer) (map[int64]kadm.TopicsSet, error) {
	ids := make([]int64, len(producers))
	for i := range producers {
		ids[i] = producers[i].ProducerID
	}
	listed, err := command.ListTransactions(ctx, adm, ids...)
	if err != nil {
		return nil, err
	}
	known := map[int64]kadm.TopicsSet{}
	if len(listed) == 0 {
		return known, nil
	}
	described, err := adm.DescribeTransactions(ctx, slices.Collect(maps.Keys(listed))...)
	if err != nil {
		return nil, fmt.Errorf("describe transactions: %w", err)
	}
	for id, l := range listed {
		known[l.ProducerID] = described[id].Topics
	}
	return known, nil
}

func (c *call) abortTransaction(ctx context.Context, adm *kadm.Client) error {
	start, err := c.number("start-offset", 0)
	if err != nil {
		return err
	}
	producers, err := c.producers(ctx, adm)
	if err != nil {
		return err
	}
	where := c.text("topic") + "-" + c.text("partition")
	i := slices.IndexFunc(producers, func(p kadm.DescribedProducer) bool { return p.CurrentTxnStartOffset == start })
	if i < 0 {
		return command.WithHint(fmt.Errorf("could not find any open transactions starting at offset %d on partition %s", start, where), "see describe-producers")
	}
	p := producers[i]
	partitions := kadm.TopicsSet{}
	partitions.Add(p.Topic, p.Partition)
	written, err := adm.WriteTxnMarkers(ctx, kadm.TxnMarkers{ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0), Topics: partitions})
	written.EachPartition(func(r kadm.TxnMarkersPartitionResponse) {
		if err == nil {
			err = r.Err
		}
	})
	if err != nil {
		return fmt.Errorf("abort the transaction at offset %s of %s: %w", strconv.FormatInt(start, 10), where, err)
	}
	return nil
}
