package kafka

import (
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/partitions/broker"
)

const (
	// referralTime is how long a client may keep asking a node without a majority on one connection.
	referralTime = time.Second
	// commandLineID is the client id of the stela command. All its releases take a list with one broker for
	// the sign to try their next address, and must be able to inspect a node whose peers are down.
	commandLineID = "stela"
	// javaSoftware is the name of the Java client, which survives the loss of its last connection.
	javaSoftware = "apache-kafka-java"
)

// A referral is a connection's state in sending its client away from a node without a majority.
//
// Most clients keep asking on an open connection, so the node closes that. This fails with librdkafka in two
// ways. If the silent peers are down, it reports that all brokers are, and kcat exits. If the peers only seem
// stopped because a firewall rejects this node, it never leaves. So it gets a stand-in: a peer that the node
// names as the leader or coordinator. It connects to that peer, and keeps asking here while that fails.
type referral struct {
	since        time.Time // of the first request that found no majority; zero after one that found it
	isLibrdkafka bool      // according to ApiVersions
	isJava       bool      // likewise
}

// identify notes the client's software. Confluent's bindings replace the name of librdkafka with their own.
func (r *referral) identify(software string) {
	r.isLibrdkafka = software == "librdkafka" || strings.HasPrefix(software, "confluent-kafka-")
	r.isJava = software == javaSoftware
}

// metadataEndpoints returns the brokers for a Metadata response, and the stand-in for missing leaders or -1.
// Clients forget the brokers that it omits, so a node that is cut off names its peers, which may have a majority.
func (r *request) metadataEndpoints(replicas *broker.Replicas, topics []kmsg.MetadataRequestTopic) (brokers []endpoint, standIn int32) {
	c, standIn := r.connection, int32(-1)
	switch hasQuorum, keepsAsking := r.trackReferral(); {
	case hasQuorum || r.clientID == commandLineID && len(topics) == 0:
		return c.reachableEndpoints(replicas), standIn
	case r.clientID == commandLineID: // It is looking for leaders, and asks the brokers in turn.
	case !keepsAsking:
	// A client that lists all topics connects to no leader, and an unknown topic has no place for a stand-in.
	case c.referral.isLibrdkafka && topics != nil && !slices.ContainsFunc(topics, r.isUnknownTopic):
		standIn = r.anyLostPeer()
	case c.referral.isJava || r.peersMayHaveQuorum():
		c.close()
	}
	return slices.DeleteFunc(c.endpoints(), func(e endpoint) bool { return !slices.Contains(replicas.Nodes(), e.node) }), standIn
}

func (r *request) isUnknownTopic(t kmsg.MetadataRequestTopic) bool {
	view := r.broker().View()
	return view.TopicByName(stringOrEmpty(t.Topic)) == nil && view.TopicByID(t.TopicID) == nil
}

// standInCoordinator returns the stand-in for a missing coordinator. A consumer that has not joined its group
// yet connects to no leader.
func (r *request) standInCoordinator() (node int32, ok bool) {
	if !r.connection.referral.isLibrdkafka {
		return -1, false
	}
	if _, keepsAsking := r.trackReferral(); !keepsAsking {
		return -1, false
	}
	node = r.anyLostPeer()
	return node, node >= 0
}

// trackReferral reports whether the node has a majority, and whether the client has asked without one
// for more than referralTime.
func (r *request) trackReferral() (hasQuorum, keepsAsking bool) {
	referral := &r.connection.referral
	if r.broker().CheckQuorum() == nil {
		referral.since = time.Time{}
		return true, false
	}
	if referral.since.IsZero() {
		referral.since = time.Now()
	}
	return false, time.Since(referral.since) > referralTime
}

// anyLostPeer returns a peer that this node cannot reach, or -1. The choice is random, so that a client
// that keeps asking tries them all.
func (r *request) anyLostPeer() int32 {
	var lost []int32
	for _, p := range r.broker().Status().Peers {
		if !p.Connected {
			lost = append(lost, p.Node)
		}
	}
	if len(lost) == 0 {
		return -1
	}
	return lost[rand.N(len(lost))]
}

// peersMayHaveQuorum is false if too many of them are probably stopped. A client may then have no other
// connection.
func (r *request) peersMayHaveQuorum() bool {
	peers, running := r.broker().Status().Peers, 0
	for _, p := range peers {
		if !strings.Contains(p.Problem, syscall.ECONNREFUSED.Error()) {
			running++
		}
	}
	return 2*running > len(peers)+1
}
