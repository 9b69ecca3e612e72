package clients

import (
	"bytes"
	"context"
	wire "encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// answerTimeout is far above what any of these requests may take.
const answerTimeout = 15 * time.Second

// mostMemory is for requests and answers, 256 MiB each, and as much again until the garbage is collected.
const mostMemory = 1 << 30

var badAPIs = flag.String("bad-apis", "", "send wrong requests only for the APIs whose names match this regular expression")

// TestBadRequests sends requests in which one field is wrong to Stela and to Kafka, for every API that both have, and compares the error codes.
// Each difference needs a reason in differences.
func TestBadRequests(t *testing.T) {
	longTest(t)
	covers(t, "any client", "errors for wrong requests, as from Kafka "+newestKafka)
	node := testcluster.New(t, 1, patient...)
	node.StartAll()
	stela := &server{name: "Stela", address: node.Kafka(1), ids: map[string][16]byte{}}
	kafka := &server{name: "Kafka", address: kafkaBroker(t, "group.initial.rebalance.delay.ms=300", "group.share.assignment.interval.ms=0", "share.coordinator.state.topic.num.partitions=1",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"), ids: map[string][16]byte{}}
	stela.learnVersions(t)
	kafka.learnVersions(t)
	sent, used := 0, map[int]bool{}
	for key := range int16(100) {
		version := min(stela.version(key), kafka.version(key))
		if version < 0 || !regexp.MustCompile(*badAPIs).MatchString(kmsg.NameForKey(key)) {
			continue
		}
		example := plausible(key, version, known{topic: "topic", group: "group", txn: "txn"})
		for number, m := range append([]mutation{{}}, mutations(reflect.ValueOf(example).Elem(), "", known{})...) {
			if m.what == "twice" {
				stela.surviveMillion(t, key, version, m)
			}
			name := fmt.Sprintf("%d-%d", key, number)
			var answers [2]string
			same := false
			for i, s := range []*server{kafka, stela} {
				k := s.prepare(t, key, name)
				request := plausible(key, version, k)
				right := request.AppendTo(nil)
				if m.do != nil {
					m.apply(request)
					same = bytes.Equal(right, request.AppendTo(nil)) // This version does not have the field.
				}
				if same {
					break
				}
				answers[i] = s.outcome(t.Context(), request)
			}
			if same {
				continue
			}
			sent++
			if m.do == nil && answers[1] != "NONE" && !alwaysRefused[kmsg.Key(key)] {
				t.Errorf("%s: Kafka answers %s and Stela %s to a correct request: its fields are not tested", kmsg.NameForKey(key), answers[0], answers[1])
			}
			if answers[0] == answers[1] && answers[1] != "nothing" {
				continue
			}
			what := strings.TrimSpace(kmsg.NameForKey(key) + " " + m.path + " " + m.what)
			reason := slices.IndexFunc(differences, func(d difference) bool { return d.covers(what, answers[0], answers[1]) })
			if reason < 0 {
				t.Errorf("%s: Kafka answers %s, Stela %s", what, answers[0], answers[1])
			}
			used[reason] = true
		}
	}
	for i, d := range differences {
		if !used[i] && *badAPIs == "" {
			t.Errorf("no answer differs as the list says: %+v", d)
		}
	}
	peak := peakMemory(t, node.Process(1).ID())
	if peak > mostMemory {
		t.Errorf("the node took %d MiB", peak>>20)
	}
	t.Logf("%d requests, at most %d MiB", sent, peak>>20)
}

// surviveMillion sends a million entries instead of two. The answer may be a refusal, but must come soon, and others must still be served.
func (s *server) surviveMillion(t *testing.T, key, version int16, m mutation) {
	t.Helper()
	request := plausible(key, version, s.prepare(t, key, fmt.Sprintf("%d-%s", key, m.path)))
	m.do = func(list reflect.Value) {
		const entries = 1_000_000
		many := reflect.MakeSlice(list.Type(), entries, entries)
		for i := range entries {
			many.Index(i).Set(list.Index(0))
		}
		list.Set(many)
	}
	m.apply(request)
	if came := s.outcome(t.Context(), request); came == "nothing" {
		t.Errorf("%s with a million %s: no answer", kmsg.NameForKey(key), m.path)
	}
	s.learnVersions(t)
}

// peakMemory returns the most memory that a process has used at once, in bytes.
func peakMemory(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(status), "VmHWM:")
	kilobytes, err := strconv.Atoi(strings.Fields(text)[0])
	if err != nil {
		t.Fatal(err)
	}
	return kilobytes << 10
}

// A server answers requests that no client would send.
type server struct {
	name, address string
	versions      []kmsg.ApiVersionsResponseApiKey
	ids           map[string][16]byte // by topic
	coordinators  [2]bool             // of groups and transactions: they exist
}

// ask sends a request on a connection of its own.
func (s *server) ask(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", s.address)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, fmt.Errorf("set a deadline: %w", err)
	}
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		return nil, fmt.Errorf("send: %w", err)
	}
	var header [8]byte // length and correlation id
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return nil, fmt.Errorf("receive: %w", err)
	}
	body := make([]byte, wire.BigEndian.Uint32(header[:])-4)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, fmt.Errorf("receive: %w", err)
	}
	if request.IsFlexible() && request.Key() != int16(kmsg.ApiVersions) {
		body = body[1:] // no tags
	}
	response := request.ResponseKind()
	response.SetVersion(request.GetVersion())
	if err := response.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("%w: %x", err, body[:min(len(body), 100)])
	}
	return response, nil
}

func (s *server) must(t *testing.T, request kmsg.Request) kmsg.Response {
	t.Helper()
	response, err := s.ask(t.Context(), request)
	if err != nil {
		t.Fatalf("%s: %s: %v", s.name, kmsg.NameForKey(request.Key()), err)
	}
	return response
}

func (s *server) eventually(t *testing.T, what string, ask func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	eventually(ctx, t, s.name+" "+what, func() (bool, error) {
		err := ask()
		return err == nil, err
	})
}

// findCoordinator waits for a coordinator. Kafka makes the internal topic when it is asked for the first time.
func (s *server) findCoordinator(t *testing.T, kind int8, name string) {
	t.Helper()
	if s.coordinators[kind] {
		return
	}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorType, find.CoordinatorKey = 3, kind, name
	s.eventually(t, "has a coordinator", func() error {
		return kerr.ErrorForCode(s.must(t, find).(*kmsg.FindCoordinatorResponse).ErrorCode)
	})
	s.coordinators[kind] = true
}

func (s *server) learnVersions(t *testing.T) {
	t.Helper()
	response, ok := s.must(t, &kmsg.ApiVersionsRequest{Version: 0}).(*kmsg.ApiVersionsResponse)
	if !ok || response.ErrorCode != 0 {
		t.Fatalf("%s: ApiVersions: %+v", s.name, response)
	}
	s.versions = response.ApiKeys
}

// version returns the newest version of an API that the server and these tests have, or -1.
func (s *server) version(key int16) int16 {
	i := slices.IndexFunc(s.versions, func(v kmsg.ApiVersionsResponseApiKey) bool { return v.ApiKey == key })
	request := kmsg.RequestForKey(key)
	if i < 0 || request == nil {
		return -1
	}
	return min(s.versions[i].MaxVersion, request.MaxVersion())
}

// prepare makes what a request is about: a topic, a member of a group, a transactional id.
func (s *server) prepare(t *testing.T, key int16, name string) known {
	t.Helper()
	k := known{topic: "topic-" + strconv.Itoa(int(key)), group: "group-" + name, txn: "txn-" + name, epoch: -1}
	switch kmsg.Key(key) {
	case kmsg.DeleteTopics, kmsg.DeleteRecords, kmsg.CreatePartitions:
		k.topic = "topic-" + name
	case kmsg.CreateTopics:
		k.topic = "topic-" + name
		return k
	case kmsg.ConsumerGroupHeartbeat:
		k.member = "member"
		s.findCoordinator(t, 0, k.group)
	case kmsg.ConsumerGroupDescribe:
		s.findCoordinator(t, 0, k.group)
		heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		heartbeat.Version, heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = 1, k.group, "member", 10_000
		heartbeat.SubscribedTopicNames, heartbeat.Topics = []string{k.topic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		s.eventually(t, "has a group of the newer protocol", func() error {
			return kerr.ErrorForCode(s.must(t, heartbeat).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
		})
	case kmsg.OffsetCommit, kmsg.JoinGroup, kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.SyncGroup, kmsg.DescribeGroups, kmsg.OffsetFetch:
		s.findCoordinator(t, 0, k.group)
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = 3, k.group, 10_000, 10_000, "consumer"
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		s.eventually(t, "has a group coordinator", func() error {
			joined := s.must(t, join).(*kmsg.JoinGroupResponse)
			k.member, k.epoch = joined.MemberID, joined.Generation
			return kerr.ErrorForCode(joined.ErrorCode)
		})
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Version, sync.Group, sync.MemberID, sync.Generation = 2, k.group, k.member, k.epoch
		s.must(t, sync)
		if kmsg.Key(key) == kmsg.DeleteGroups || kmsg.Key(key) == kmsg.OffsetDelete {
			leave := kmsg.NewPtrLeaveGroupRequest()
			leave.Version, leave.Group, leave.MemberID = 1, k.group, k.member
			s.must(t, leave)
		}
	case kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.TxnOffsetCommit, kmsg.DescribeTransactions:
		s.findCoordinator(t, 1, k.txn)
		begin := kmsg.NewPtrInitProducerIDRequest()
		begin.Version, begin.TransactionalID, begin.TransactionTimeoutMillis = 1, &k.txn, 10_000
		s.eventually(t, "has a transaction coordinator", func() error {
			begun := s.must(t, begin).(*kmsg.InitProducerIDResponse)
			k.producer, k.producerEpoch = begun.ProducerID, begun.ProducerEpoch
			return kerr.ErrorForCode(begun.ErrorCode)
		})
	default:
	}
	if id, ok := s.ids[k.topic]; ok {
		k.topicID = id
		return s.prepareShareGroup(t, key, k)
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Version, create.TimeoutMillis = 7, 10_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = k.topic, 1, 1
	create.Topics = append(create.Topics, topic)
	created, ok := s.must(t, create).(*kmsg.CreateTopicsResponse)
	if !ok || len(created.Topics) != 1 || created.Topics[0].ErrorCode != 0 {
		t.Fatalf("%s: CreateTopics: %+v", s.name, created)
	}
	k.topicID = created.Topics[0].TopicID
	s.ids[k.topic] = k.topicID
	list := kmsg.NewPtrListOffsetsRequest()
	list.Version, list.ReplicaID = 1, -1
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: k.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}}}
	s.eventually(t, "leads the new topic", func() error {
		return kerr.ErrorForCode(s.must(t, list).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode)
	})
	return s.prepareShareGroup(t, key, k)
}

// prepareShareGroup brings a share group as far as a request needs it: it has state in the
// topic, and a member unless the request needs an empty group.
func (s *server) prepareShareGroup(t *testing.T, key int16, k known) known {
	t.Helper()
	if !strings.Contains(kmsg.NameForKey(key), "Share") {
		return k
	}
	k.member = "c2hhcmUtZ3JvdXAtdGVzdA" // Kafka's share sessions expect a UUID in base64.
	s.findCoordinator(t, 0, k.group)
	if kmsg.Key(key) == kmsg.ShareGroupHeartbeat {
		describe := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{k.group}}
		s.eventually(t, "has loaded its groups", func() error {
			if err := kerr.ErrorForCode(s.must(t, describe).(*kmsg.ShareGroupDescribeResponse).Groups[0].ErrorCode); kerr.IsRetriable(err) {
				return err
			}
			return nil
		})
		return k
	}
	heartbeat := kmsg.NewPtrShareGroupHeartbeatRequest()
	heartbeat.Version, heartbeat.GroupID, heartbeat.MemberID, heartbeat.SubscribedTopicNames = 1, k.group, k.member, []string{k.topic}
	s.eventually(t, "assigns a partition to a share group", func() error {
		response := s.must(t, heartbeat).(*kmsg.ShareGroupHeartbeatResponse)
		if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
			return err
		}
		heartbeat.MemberEpoch = response.MemberEpoch
		if response.Assignment == nil || len(response.Assignment.TopicPartitions) == 0 {
			return errors.New("the assignment is empty")
		}
		return nil
	})
	if kmsg.Key(key) == kmsg.AlterShareGroupOffsets || kmsg.Key(key) == kmsg.DeleteShareGroupOffsets {
		heartbeat.MemberEpoch = -1
		s.must(t, heartbeat)
	}
	return k
}

// outcome sends a request and says in a few words what came back.
func (s *server) outcome(ctx context.Context, request kmsg.Request) string {
	response, err := s.ask(ctx, request)
	var timeout net.Error
	switch {
	case errors.As(err, &timeout) && timeout.Timeout():
		return "nothing"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), err != nil && strings.Contains(err.Error(), "reset by peer"):
		return "by closing the connection"
	case err != nil:
		return err.Error()
	}
	codes := map[string]bool{}
	whole := reflect.ValueOf(response).Elem()
	collect(whole, codes)
	if code := whole.FieldByName("ErrorCode"); len(codes) == 0 || code.IsValid() && code.Int() != 0 {
		if code.IsValid() {
			codes[codeName(code)] = true
		}
	}
	if len(codes) == 0 {
		return "without results"
	}
	var names []string
	for name := range codes {
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(names, " and ")
}

// codeName returns Kafka's name for an error code.
func codeName(code reflect.Value) string {
	if code.Int() == 0 {
		return "NONE"
	}
	return strings.SplitN(kerr.ErrorForCode(int16(code.Int())).Error(), ":", 2)[0]
}

// collect adds the names of the error codes of a response's elements.
func collect(v reflect.Value, codes map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			collect(v.Elem(), codes)
		}
	case reflect.Slice:
		for i := range v.Len() {
			if v.Index(i).Kind() == reflect.Struct {
				if code := v.Index(i).FieldByName("ErrorCode"); code.IsValid() {
					codes[codeName(code)] = true
				}
			}
			collect(v.Index(i), codes)
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			collect(field, codes)
		}
	default:
	}
}
