package kafka_test

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func walkAPIVersions(a *apiTest) {
	in := kmsg.NewPtrApiVersionsRequest()
	in.ClientSoftwareName, in.ClientSoftwareVersion = "test", "1.0"
	out := a.roundTrip(in).(*kmsg.ApiVersionsResponse)
	a.check("keys", out.ErrorCode == 0 && len(out.ApiKeys) == 65, out)
}

func walkSASL(a *apiTest) {
	in := kmsg.NewPtrSASLHandshakeRequest()
	in.Mechanism = "PLAIN"
	a.code("handshake", a.roundTrip(in).(*kmsg.SASLHandshakeResponse).ErrorCode, 33)
}

func walkSASLAuthenticate(a *apiTest) {
	a.code("authenticate", a.roundTrip(kmsg.NewPtrSASLAuthenticateRequest()).(*kmsg.SASLAuthenticateResponse).ErrorCode, 34)
}

func walkMetadata(a *apiTest) {
	name := a.name(3)
	topic := func(name string) []kmsg.MetadataRequestTopic {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = new(name)
		return []kmsg.MetadataRequestTopic{t}
	}
	in := kmsg.NewPtrMetadataRequest()
	in.Topics = topic(name)
	out := a.roundTrip(in).(*kmsg.MetadataResponse)
	a.check("one broker, the controller", len(out.Brokers) == 1 && (a.version < 1 || out.ControllerID == out.Brokers[0].NodeID), out)
	a.check("its address", out.Brokers[0].Host == "127.0.0.1" && out.Brokers[0].Port > 0, out.Brokers[0])
	a.check("cluster id", a.version < 2 || out.ClusterID != nil && *out.ClusterID != "", out)
	p := out.Topics[0].Partitions
	a.check("two partitions, led", len(p) == 2 && p[1].Partition == 1 && p[1].Leader == out.ControllerID && len(p[1].Replicas) == 1 && p[1].ErrorCode == 0 || a.version < 1, out.Topics[0])
	a.check("topic id", a.version < 10 || out.Topics[0].TopicID == a.topicID, out.Topics[0])

	all := kmsg.NewPtrMetadataRequest()
	a.check("all topics", len(a.roundTrip(all).(*kmsg.MetadataResponse).Topics) > 0, "none")
	if a.version >= 1 {
		all.Topics = []kmsg.MetadataRequestTopic{}
		a.check("no topics", len(a.roundTrip(all).(*kmsg.MetadataResponse).Topics) == 0, "some")
	}
	bad := kmsg.NewPtrMetadataRequest()
	bad.Topics, bad.AllowAutoTopicCreation = topic("no good name"), true
	a.code("a name that cannot be", a.roundTrip(bad).(*kmsg.MetadataResponse).Topics[0].ErrorCode, 17)

	missing := kmsg.NewPtrMetadataRequest()
	missing.Topics = topic(fmt.Sprintf("made-by-metadata-%d", a.version))
	if a.version >= 4 {
		a.code("not allowed to create", a.roundTrip(missing).(*kmsg.MetadataResponse).Topics[0].ErrorCode, 3)
	}
	missing.AllowAutoTopicCreation = true
	made := a.roundTrip(missing).(*kmsg.MetadataResponse).Topics[0]
	a.check("created", made.ErrorCode == 0 && len(made.Partitions) == 1, made)
	if a.version >= 12 {
		byID := kmsg.NewPtrMetadataRequest()
		t := kmsg.NewMetadataRequestTopic()
		t.TopicID = a.topicID
		byID.Topics = append(byID.Topics, t)
		got := a.roundTrip(byID).(*kmsg.MetadataResponse).Topics[0]
		a.check("by id", got.ErrorCode == 0 && *got.Topic == name, got)
		byID.Topics[0].TopicID = [16]byte{9}
		got = a.roundTrip(byID).(*kmsg.MetadataResponse).Topics[0]
		a.check("by an id that is not there", got.ErrorCode == 100 && got.Topic == nil, got)
	}
}

func walkDescribeCluster(a *apiTest) {
	in := kmsg.NewPtrDescribeClusterRequest()
	in.IncludeClusterAuthorizedOperations = true
	out := a.roundTrip(in).(*kmsg.DescribeClusterResponse)
	a.check("a cluster of one", out.ErrorCode == 0 && out.ClusterID != "" && len(out.Brokers) == 1 && out.ControllerID == out.Brokers[0].NodeID && out.ClusterAuthorizedOperations > 0, out)
	if a.version >= 1 {
		in.EndpointType = 2
		a.code("controllers", a.roundTrip(in).(*kmsg.DescribeClusterResponse).ErrorCode, 114)
	}
}

func walkCreateTopics(a *apiTest) {
	name := fmt.Sprintf("created-%d", a.version)
	in := kmsg.NewPtrCreateTopicsRequest()
	in.TimeoutMillis = 60_000
	add := func(name string, partitions int32, replication int16) *kmsg.CreateTopicsRequestTopic {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, replication
		in.Topics = append(in.Topics, t)
		return &in.Topics[len(in.Topics)-1]
	}
	add(name, 3, -1)
	add("no good name", 1, 1)
	add(name+"-many-copies", 1, 7)
	add(name+"-no-partitions", 0, 1)
	add(a.name(19), 1, 1)
	config := kmsg.NewCreateTopicsRequestTopicConfig()
	config.Name, config.Value = "retention.ms", new("soon")
	bad := add(name+"-config", 1, 1)
	bad.Configs = append(bad.Configs, config)
	add(name+"-defaults", -1, -1)
	in.ValidateOnly = true
	for _, want := range []string{"tried", "done"} {
		out := a.roundTrip(in).(*kmsg.CreateTopicsResponse)
		for i, code := range []int16{0, 17, 38, 37, 36, 40, 0} {
			a.code(want+" "+out.Topics[i].Topic, out.Topics[i].ErrorCode, code)
			a.check("message", (out.Topics[i].ErrorMessage != nil) == (code != 0), out.Topics[i])
		}
		t := out.Topics[0]
		a.check("configs", a.version < 5 || len(t.Configs) > 5 && t.NumPartitions == 3 && t.ReplicationFactor == 1, t)
		a.check("id", a.version < 7 || (t.TopicID != [16]byte{}) == (want == "done"), t)
		in.ValidateOnly = false
	}
}

func walkDeleteTopics(a *apiTest) {
	name := a.name(20)
	in := kmsg.NewPtrDeleteTopicsRequest()
	in.TimeoutMillis = 60_000
	in.TopicNames = []string{name, name + "-missing"}
	for _, n := range in.TopicNames {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.Topic = new(n)
		in.Topics = append(in.Topics, t)
	}
	out := a.roundTrip(in).(*kmsg.DeleteTopicsResponse)
	a.code("delete", out.Topics[0].ErrorCode, 0)
	a.check("its name", *out.Topics[0].Topic == name, out.Topics[0])
	a.code("a topic that is not there", out.Topics[1].ErrorCode, 3)
	if a.version >= 6 {
		a.topic(name)
		in.Topics = in.Topics[:1]
		in.Topics[0].TopicID = a.topicID
		a.code("by name and id", a.roundTrip(in).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, 42)
		in.Topics[0].Topic, in.Topics[0].TopicID = nil, [16]byte{}
		a.code("by nothing", a.roundTrip(in).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, 42)
		in.Topics[0].Topic, in.Topics[0].TopicID = nil, a.topicID
		out := a.roundTrip(in).(*kmsg.DeleteTopicsResponse)
		a.check("by id", out.Topics[0].ErrorCode == 0 && out.Topics[0].TopicID == a.topicID, out.Topics[0])
		a.code("by an id that is not there any more", a.roundTrip(in).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, 100)
	}
}

func walkCreatePartitions(a *apiTest) {
	name := a.name(37)
	in := kmsg.NewPtrCreatePartitionsRequest()
	in.TimeoutMillis = 60_000
	for _, t := range []struct {
		name  string
		count int32
	}{{name, 5}, {name + "-missing", 5}} {
		topic := kmsg.NewCreatePartitionsRequestTopic()
		topic.Topic, topic.Count = t.name, t.count
		in.Topics = append(in.Topics, topic)
	}
	out := a.roundTrip(in).(*kmsg.CreatePartitionsResponse)
	a.check("both answered", len(out.Topics) == 2 && out.Topics[0].Topic == name, out)
	a.code("five partitions", out.Topics[0].ErrorCode, 0)
	a.code("a topic that is not there", out.Topics[1].ErrorCode, 3)
	in.Topics[0].Count = 4
	a.code("fewer partitions", a.roundTrip(in).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode, 37)
}

func walkDescribeConfigs(a *apiTest) {
	in := kmsg.NewPtrDescribeConfigsRequest()
	in.IncludeDocumentation, in.IncludeSynonyms = true, true
	for _, r := range []struct {
		kind kmsg.ConfigResourceType
		name string
	}{{kmsg.ConfigResourceTypeTopic, a.name(32)}, {kmsg.ConfigResourceTypeBroker, "1"}, {kmsg.ConfigResourceTypeTopic, "missing"}, {kmsg.ConfigResourceTypeBroker, "99"}, {kmsg.ConfigResourceTypeBrokerLogger, "1"}} {
		resource := kmsg.NewDescribeConfigsRequestResource()
		resource.ResourceType, resource.ResourceName = r.kind, r.name
		in.Resources = append(in.Resources, resource)
	}
	out := a.roundTrip(in).(*kmsg.DescribeConfigsResponse)
	for i, code := range []int16{0, 0, 3, 42, 42} {
		a.code("resource "+in.Resources[i].ResourceName, out.Resources[i].ErrorCode, code)
	}
	found := 0
	for _, c := range out.Resources[0].Configs {
		if c.Name == "cleanup.policy" || c.Name == "retention.ms" {
			found++
			a.check("default", c.Value != nil && c.Source == kmsg.ConfigSourceDefaultConfig, c)
			a.check("documentation", a.version < 3 || c.Documentation != nil && *c.Documentation != "" && c.ConfigType != 0, c)
		}
	}
	a.check("topic's configs", found == 2 && len(out.Resources[1].Configs) > 10, out.Resources[0])
	in.Resources = in.Resources[:1]
	in.Resources[0].ConfigNames = []string{"retention.ms"}
	out = a.roundTrip(in).(*kmsg.DescribeConfigsResponse)
	a.check("one config", len(out.Resources[0].Configs) == 1, out.Resources[0].Configs)
}

// retention returns a topic's retention.ms as DescribeConfigs tells it.
func (a *apiTest) retention(name string) string {
	in := kmsg.NewPtrDescribeConfigsRequest()
	in.SetVersion(4)
	resource := kmsg.NewDescribeConfigsRequestResource()
	resource.ResourceType, resource.ResourceName, resource.ConfigNames = kmsg.ConfigResourceTypeTopic, name, []string{"retention.ms"}
	in.Resources = append(in.Resources, resource)
	return *roundTrip(a, a.conn, in).(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0].Value
}

func walkAlterConfigs(a *apiTest) {
	name := a.name(33)
	in := kmsg.NewPtrAlterConfigsRequest()
	for _, t := range []string{name, name + "-missing"} {
		resource := kmsg.NewAlterConfigsRequestResource()
		resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, t
		config := kmsg.NewAlterConfigsRequestResourceConfig()
		config.Name, config.Value = "retention.ms", new("12345")
		resource.Configs = append(resource.Configs, config)
		in.Resources = append(in.Resources, resource)
	}
	before := a.retention(name)
	in.ValidateOnly = true
	for _, want := range []string{before, "12345"} {
		out := a.roundTrip(in).(*kmsg.AlterConfigsResponse)
		a.code("retention.ms", out.Resources[0].ErrorCode, 0)
		a.code("a topic that is not there", out.Resources[1].ErrorCode, 3)
		a.check("value", a.retention(name) == want, a.retention(name))
		in.ValidateOnly = false
	}
	in.Resources[0].Configs[0].Value = new("soon")
	a.code("a value that cannot be", a.roundTrip(in).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode, 40)
}

func walkIncrementalAlterConfigs(a *apiTest) {
	name := a.name(44)
	in := kmsg.NewPtrIncrementalAlterConfigsRequest()
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, name
	config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	config.Name, config.Value = "retention.ms", new("12345")
	resource.Configs = append(resource.Configs, config)
	in.Resources = append(in.Resources, resource)
	before := a.retention(name)
	a.code("set", a.roundTrip(in).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 0)
	a.check("value", a.retention(name) == "12345", a.retention(name))
	in.Resources[0].Configs[0].Op, in.Resources[0].Configs[0].Value = kmsg.IncrementalAlterConfigOpDelete, nil
	a.code("delete", a.roundTrip(in).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 0)
	a.check("default again", a.retention(name) == before, a.retention(name))
	in.Resources[0].Configs[0] = kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "no.such.config", Value: new("1")}
	a.code("a config that is not there", a.roundTrip(in).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 40)
}
