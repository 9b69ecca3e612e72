package kafka_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/security/access"
)

// TestAuthorizedOperations: a client learns what it may do, and nothing about what it may not describe.
func TestAuthorizedOperations(t *testing.T) {
	n := newSecuredNode(t)
	n.addUser(produceTimeout(t), "alice", "secret")
	admin := &apiTest{TB: t, conn: n.dial(t, true)}
	admin.topic("alice")
	commitAgain(admin, "alice")
	alice := n.dial(t, false)
	if code := logIn(t, alice, "alice", "secret"); code != 0 {
		t.Fatalf("log in: %d", code)
	}
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(10)
	metadata.IncludeTopicAuthorizedOperations, metadata.IncludeClusterAuthorizedOperations = true, true
	groups := kmsg.NewPtrDescribeGroupsRequest()
	groups.SetVersion(5)
	groups.Groups, groups.IncludeAuthorizedOperations = []string{"alice"}, true

	createTopics := permission{operation: access.Create, resource: access.Cluster}
	for _, c := range []struct {
		allowed               []permission
		topic, group, cluster int32
	}{
		{allowed: []permission{createTopics}},
		{allowed: []permission{createTopics, describeCluster}, cluster: 1<<5 | 1<<8},
		{allowed: []permission{readTopic, describeGroup}, topic: 1<<3 | 1<<8, group: 1 << 8},
		{allowed: everything, topic: 0b1101_1111_1000, group: 0b1101_0100_1000, cluster: 0b1_1111_1010_0000},
	} {
		setACLs(t, admin.conn, "alice", c.allowed, nil)
		out := roundTrip(t, alice, metadata).(*kmsg.MetadataResponse)
		topic := int32(0)
		for i := range out.Topics {
			topic = out.Topics[i].AuthorizedOperations
		}
		group := max(0, roundTrip(t, alice, groups).(*kmsg.DescribeGroupsResponse).Groups[0].AuthorizedOperations)
		if topic != c.topic || group != c.group || out.AuthorizedOperations != c.cluster {
			t.Errorf("with %v: topic %b, group %b, cluster %b; wanted %b, %b, %b", c.allowed, topic, group, out.AuthorizedOperations, c.topic, c.group, c.cluster)
		}
	}
}

// TestNamesBehindTopicIDs: a topic's name is told to those who may describe it.
func TestNamesBehindTopicIDs(t *testing.T) {
	n := newSecuredNode(t)
	n.addUser(produceTimeout(t), "alice", "secret")
	admin := &apiTest{TB: t, conn: n.dial(t, true)}
	admin.topic("alice")
	alice := n.dial(t, false)
	if code := logIn(t, alice, "alice", "secret"); code != 0 {
		t.Fatalf("log in: %d", code)
	}
	in := kmsg.NewPtrDeleteTopicsRequest()
	in.SetVersion(6)
	in.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: admin.topicID}}
	for _, allowed := range [][]permission{nil, {describeTopic}} {
		setACLs(t, admin.conn, "alice", allowed, nil)
		refused := roundTrip(t, alice, in).(*kmsg.DeleteTopicsResponse).Topics[0]
		if refused.ErrorCode != noTopic || (refused.Topic != nil) != (allowed != nil) {
			t.Errorf("with %v: %+v", allowed, refused)
		}
	}
}

// TestLogInOverACertificate: what the certificate's user may do does not count for the one who logs in on the same connection.
func TestLogInOverACertificate(t *testing.T) {
	n := newSecuredNode(t)
	n.addUser(produceTimeout(t), "alice", "secret")
	a := &apiTest{TB: t, conn: n.dial(t, true)}
	a.topic("orders")
	in := produceRequest(9, "orders", batch(t, 1000, "x"))
	a.code("as admin", roundTrip(t, a.conn, in).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, 0)
	a.code("log in", logIn(t, a.conn, "alice", "secret"), 0)
	a.code("as alice", roundTrip(t, a.conn, in).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, noTopic)
}

// TestMissingTopicsWithoutCreation: where topics are not created by themselves, to ask for one needs no permission to create it.
func TestMissingTopicsWithoutCreation(t *testing.T) {
	n := newSecuredNode(t, func(c *server.Config) { c.NoAutoCreate = true })
	n.addUser(produceTimeout(t), "alice", "secret")
	setACLs(t, n.dial(t, true), "alice", []permission{describeTopic}, nil)
	a := &apiTest{TB: t, conn: n.dial(t, false), version: 9}
	a.code("log in", logIn(t, a.conn, "alice", "secret"), 0)
	in := kmsg.NewPtrMetadataRequest()
	in.Topics, in.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: new("alice")}}, true
	a.code("metadata", a.roundTrip(in).(*kmsg.MetadataResponse).Topics[0].ErrorCode, 3)
}

// TestRequestsBehindALogIn: a client need not wait for the answer to its login.
func TestRequestsBehindALogIn(t *testing.T) {
	n := newSecuredNode(t)
	n.addUser(produceTimeout(t), "alice", "secret")
	conn := n.dial(t, false)
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.SetVersion(1)
	handshake.Mechanism = access.Plain
	authenticate := kmsg.NewPtrSASLAuthenticateRequest()
	authenticate.SASLAuthBytes = []byte("\x00alice\x00secret")
	metadata := kmsg.NewPtrMetadataRequest()
	if _, err := conn.Write(slices.Concat(encode(handshake), encode(authenticate), encode(metadata))); err != nil {
		t.Fatal(err)
	}
	if out := read(t, conn, handshake).(*kmsg.SASLHandshakeResponse); out.ErrorCode != 0 {
		t.Errorf("handshake: %+v", out)
	}
	if out := read(t, conn, authenticate).(*kmsg.SASLAuthenticateResponse); out.ErrorCode != 0 {
		t.Errorf("authenticate: %+v", out)
	}
	if out := read(t, conn, metadata).(*kmsg.MetadataResponse); len(out.Brokers) != 1 {
		t.Errorf("metadata: %+v", out)
	}
}
