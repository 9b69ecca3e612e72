package kafka_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
)

// created creates a topic and returns the response.
func (a *apiTest) created(name string, configs map[string]string) kmsg.CreateTopicsResponseTopic {
	a.Helper()
	in := kmsg.NewPtrCreateTopicsRequest()
	in.SetVersion(7)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, 1
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	in.Topics = append(in.Topics, topic)
	return roundTrip(a, a.conn, in).(*kmsg.CreateTopicsResponse).Topics[0]
}

// described returns the configs of a resource by name, with their documentation.
func (a *apiTest) described(kind kmsg.ConfigResourceType, name string) map[string]kmsg.DescribeConfigsResponseResourceConfig {
	a.Helper()
	in := kmsg.NewPtrDescribeConfigsRequest()
	in.SetVersion(4)
	in.IncludeDocumentation, in.IncludeSynonyms = true, true
	in.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
	out := roundTrip(a, a.conn, in).(*kmsg.DescribeConfigsResponse).Resources[0]
	a.code("describe", out.ErrorCode, 0)
	configs := map[string]kmsg.DescribeConfigsResponseResourceConfig{}
	for _, c := range out.Configs {
		configs[c.Name] = c
	}
	return configs
}

// Scripts and MirrorMaker set configs of older releases of Kafka, and others that have no effect here.
func TestConfigsWithoutEffectAreAccepted(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t))}
	configs := map[string]string{
		"message.downconversion.enable": "false", "message.format.version": "2.4-IV1", "message.timestamp.difference.max.ms": "9000000000",
		"remote.log.copy.disable": "true", "remote.log.delete.on.disable": "true", "unclean.leader.election.enable": "true", "max.message.bytes": "104857600",
	}
	out := a.created("old-script", configs)
	a.code("create", out.ErrorCode, 0)
	alter := kmsg.NewPtrAlterConfigsRequest()
	incremental := kmsg.NewPtrIncrementalAlterConfigsRequest()
	changed, replaced := kmsg.NewIncrementalAlterConfigsRequestResource(), kmsg.NewAlterConfigsRequestResource()
	changed.ResourceType, changed.ResourceName = kmsg.ConfigResourceTypeTopic, "old-script"
	replaced.ResourceType, replaced.ResourceName = changed.ResourceType, changed.ResourceName
	for name, value := range configs {
		changed.Configs = append(changed.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
		replaced.Configs = append(replaced.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	alter.Resources, incremental.Resources = append(alter.Resources, replaced), append(incremental.Resources, changed)
	a.code("alter", roundTrip(t, a.conn, alter).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode, 0)
	a.code("alter single ones", roundTrip(t, a.conn, incremental).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 0)
	told := a.described(kmsg.ConfigResourceTypeTopic, "old-script")
	for name, value := range configs {
		c := told[name]
		a.check(name, c.Value != nil && *c.Value == value && c.Source == kmsg.ConfigSourceDynamicTopicConfig, c)
		works := name == "max.message.bytes" || name == "message.timestamp.difference.max.ms" || name == "remote.log.copy.disable"
		a.check(name+" says whether it has an effect", c.Documentation != nil && strings.Contains(*c.Documentation, "no effect here") != works, c)
	}
	a.code("a config that Kafka does not know either", a.created("typo", map[string]string{"retention.msec": "1"}).ErrorCode, 40)

	changed.ResourceType, changed.ResourceName = kmsg.ConfigResourceTypeBroker, "1"
	changed.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{
		{Name: "my.plugin.setting", Value: new("secret")}, {Name: "log.cleaner.threads", Value: new("2")}, {Name: "message.max.bytes", Value: new("50000000")},
	}
	incremental.Resources[0] = changed
	a.code("custom configs of a broker", roundTrip(t, a.conn, incremental).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 0)
	told = a.described(kmsg.ConfigResourceTypeBroker, "1")
	a.check("what may be a secret", told["my.plugin.setting"].IsSensitive && told["my.plugin.setting"].Value == nil, told["my.plugin.setting"])
	a.check("what Kafka knows", told["log.cleaner.threads"].Value != nil && *told["log.cleaner.threads"].Value == "2", told["log.cleaner.threads"])
}

// A topic that requires more replicas than there are refuses writes with acks=all, as in Kafka, and takes others.
func TestNotEnoughReplicas(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t))}
	a.code("create", a.created("t", map[string]string{"min.insync.replicas": "2"}).ErrorCode, 0)
	for acks, code := range map[int16]int16{-1: 19, 1: 0} {
		in := produceRequest(9, "t", batch(t, 1000, "x"))
		in.Acks = acks
		a.code(fmt.Sprint("acks ", acks), roundTrip(t, a.conn, in).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, code)
	}
}

// A connection without requests is closed after connections.max.idle.ms.
func TestIdleTimeIsConfigured(t *testing.T) {
	conn := dialNode(t, node(t, func(c *server.Config) { c.BrokerConfigs = map[string]string{"connections.max.idle.ms": "200"} }))
	roundTrip(t, conn, kmsg.NewPtrApiVersionsRequest())
	if err := conn.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("error %v, wanted %v", err, io.EOF)
	}
}

// max.connections is altered while the node runs.
func TestConnectionLimitIsAltered(t *testing.T) {
	address := node(t)
	a := &apiTest{TB: t, conn: dialNode(t, address)}
	limit := func(value string) {
		t.Helper()
		in := kmsg.NewPtrIncrementalAlterConfigsRequest()
		resource := kmsg.NewIncrementalAlterConfigsRequestResource()
		resource.ResourceType = kmsg.ConfigResourceTypeBroker
		resource.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "max.connections", Value: &value}}
		in.Resources = append(in.Resources, resource)
		a.code("alter", roundTrip(t, a.conn, in).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 0)
	}
	isServed := func() bool {
		conn := dialNode(t, address)
		defer func() { _ = conn.Close() }()
		if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)); err != nil {
			return false
		}
		_, err := conn.Read(make([]byte, 4))
		return err == nil
	}
	limit("1")
	if isServed() {
		t.Error("a second connection is served, the limit is 1")
	}
	limit("100")
	if !isServed() {
		t.Error("a second connection is refused, the limit is 100")
	}
}

// A batch of 48 MiB is stored if the topic allows it. A batch that is too large for any topic gets an error;
// the connection is not closed.
func TestLargeMessages(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.code("create", a.created("large", map[string]string{"max.message.bytes": "2147483647"}).ErrorCode, 0)
	for _, c := range []struct {
		bytes int
		code  int16
	}{{48 << 20, 0}, {63<<20 + 1, 10}, {100_000_000, 10}, {100, 0}} {
		p := roundTrip(t, a.conn, produceRequest(9, "large", batch(t, 1000, string(make([]byte, c.bytes))))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		a.code(fmt.Sprint("a record of ", c.bytes, " bytes"), p.ErrorCode, c.code)
	}
}

// Kafka's internal topics exist when a client asks for them, are marked as internal, and are read-only.
func TestInternalTopics(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t, func(c *server.Config) { c.NoAutoCreate = true }))}
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		a.code("produce before anybody asked", roundTrip(t, a.conn, produceRequest(9, name, batch(t, 1000, "x"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, 17)
		a.code("create", a.created(name, nil).ErrorCode, 36)
		for version := int16(0); version <= 12; version++ {
			a.version = version
			in := kmsg.NewPtrMetadataRequest()
			in.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
			topic := a.roundTrip(in).(*kmsg.MetadataResponse).Topics[0]
			a.check("metadata", topic.ErrorCode == 0 && len(topic.Partitions) == 1 && topic.IsInternal == (version >= 1), topic)
			a.topicID = topic.TopicID
		}
		all := kmsg.NewPtrMetadataRequest()
		found := false
		for _, topic := range a.roundTrip(all).(*kmsg.MetadataResponse).Topics {
			found = found || *topic.Topic == name && topic.IsInternal
		}
		a.check("among all topics", found, name)
		a.code("create again", a.created(name, nil).ErrorCode, 36)
		a.code("produce", roundTrip(t, a.conn, produceRequest(9, name, batch(t, 1000, "x"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, 17)
		p := roundTrip(t, a.conn, a.fetchVersion(13, name, 0, nil)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		a.check("fetch", p.ErrorCode == 0 && p.HighWatermark == 0, p)
		remove := kmsg.NewPtrDeleteTopicsRequest()
		remove.SetVersion(6)
		remove.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}, {TopicID: a.topicID}}
		for _, topic := range roundTrip(t, a.conn, remove).(*kmsg.DeleteTopicsResponse).Topics {
			a.code("delete", topic.ErrorCode, 17)
		}
		cut := kmsg.NewPtrDeleteRecordsRequest()
		cut.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}
		a.code("delete records", roundTrip(t, a.conn, cut).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode, 17)
	}
	ordinary := kmsg.NewPtrMetadataRequest()
	ordinary.Topics = []kmsg.MetadataRequestTopic{{Topic: new("__consumer_offsets_2")}}
	topic := a.roundTrip(ordinary).(*kmsg.MetadataResponse).Topics[0]
	a.check("a name that only looks like one", topic.ErrorCode == 3 && !topic.IsInternal, topic)
}
