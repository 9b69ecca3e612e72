package controller

import (
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

func TestWire(t *testing.T) {
	value := "v"
	id := record.TopicID{1, 2}
	requests := []meta.Request{
		&meta.CreateTopics{Topics: []meta.CreateTopic{{
			Name: "t", Partitions: -1, ReplicationFactor: 2, Configs: []meta.Setting{{Name: "a", Value: &value}, {Name: "b"}},
			Assignments: []meta.ReplicaAssignment{{Partition: 1, Nodes: []int32{1, 2}}},
		}}, ValidateOnly: true},
		&meta.DeleteTopics{Topics: []meta.TopicRef{{Name: "t"}, {ID: id}}},
		&meta.CreatePartitions{Topics: []meta.AddPartitions{{Name: "t", Count: 5, Assignments: [][]int32{{1}}}}},
		&meta.AlterConfigs{Resources: []meta.ReplaceConfigs{{Resource: meta.Resource{Type: meta.ResourceTopic, Name: "t"}, Configs: []meta.Setting{{Name: "a"}}}}},
		&meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{{Changes: []meta.ConfigChange{{Name: "a", Operation: meta.ConfigAppend, Value: &value}}}}},
		&meta.RegisterBroker{Broker: meta.Broker{Node: 3, Incarnation: [16]byte{9}, Rack: "r", Listeners: []meta.Listener{{Name: "a", Host: "b", Port: 3}}}},
		&meta.AllocateProducerIDs{Node: 2},
	}
	odd := fmt.Errorf("topic %q: %w", "t", meta.ErrInvalidTopic)
	responses := []meta.Response{
		&meta.CreateTopicsResult{Topics: []meta.CreateTopicResult{
			{Name: "t", ID: id, Partitions: 3, ReplicationFactor: 2, Set: map[string]string{"a": "b"}}, {Name: "u", Err: odd},
		}},
		&meta.DeleteTopicsResult{Topics: []meta.DeleteTopicResult{{Name: "t", ID: id, Err: meta.ErrUnknownTopicID}}},
		&meta.CreatePartitionsResult{Topics: []meta.AddPartitionsResult{{Name: "t", Err: meta.ErrPolicyViolation}, {Name: "u"}}},
		&meta.AlterConfigsResult{Resources: []meta.AlterConfigsResourceResult{{Resource: meta.Resource{Type: meta.ResourceBroker, Name: "1"}, Err: odd}, {Unchanged: true}}},
		&meta.AlterConfigsResult{},
		nil,
		&meta.ProducerIDBlock{First: 1 << 40, Count: 1000},
	}
	sameError := cmp.Comparer(func(a, b error) bool {
		if a == nil || b == nil {
			return a == nil && b == nil
		}
		return a.Error() == b.Error() && errors.Is(a, meta.ErrInvalidTopic) == errors.Is(b, meta.ErrInvalidTopic)
	})
	for i, request := range requests {
		b, err := encodeRequest(request)
		if err != nil {
			t.Fatal(err)
		}
		decoded, err := decodeRequest(b)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(request, decoded); diff != "" {
			t.Error(diff)
		}
		answered, err := encodeResponse(outcome{response: responses[i], version: 7})
		if err != nil {
			t.Fatal(err)
		}
		answer := decodeResponse(request, answered)
		if diff := cmp.Diff(responses[i], answer.response, sameError); diff != "" || answer.err != nil || answer.version != 7 {
			t.Errorf("%T: %s %v", request, diff, answer.err)
		}
	}
	for _, sentinel := range append(wireSentinels(), errors.New("something else")) {
		b, err := encodeResponse(outcome{err: fmt.Errorf("context: %w", sentinel)})
		if err != nil {
			t.Fatal(err)
		}
		got := decodeResponse(requests[0], b)
		if got.response != nil || got.err.Error() != "context: "+sentinel.Error() {
			t.Errorf("%v became %v", sentinel, got.err)
		}
		if known := errors.Is(got.err, sentinel); known != (sentinel.Error() != "something else") {
			t.Errorf("%v: known %v", sentinel, known)
		}
	}
}

func TestLargeResponsesDropErrorDetails(t *testing.T) {
	result := &meta.CreateTopicsResult{Topics: make([]meta.CreateTopicResult, 10_000)}
	for i := range result.Topics {
		result.Topics[i] = meta.CreateTopicResult{Name: fmt.Sprintf("%0240d", i), Set: map[string]string{"a": fmt.Sprintf("%0200d", i)}}
		if i%2 == 0 {
			result.Topics[i] = meta.CreateTopicResult{Name: fmt.Sprintf("%0240d", i), Err: fmt.Errorf("%0200d: %w", i, meta.ErrTopicExists)}
		}
	}
	b, err := encodeResponse(outcome{response: result})
	if err != nil || len(b) > rpc.MaxBytes {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	got := decodeResponse(&meta.CreateTopics{}, b).response.(*meta.CreateTopicsResult)
	if len(got.Topics) != 10_000 || !errors.Is(got.Topics[0].Err, meta.ErrTopicExists) || got.Topics[1].Err != nil {
		t.Errorf("%d topics, errors %v and %v", len(got.Topics), got.Topics[0].Err, got.Topics[1].Err)
	}
	if _, err := encodeRequest(&meta.DeleteTopics{Topics: make([]meta.TopicRef, 200_000)}); !errors.Is(err, apierr.ErrInvalidRequest) {
		t.Errorf("error %v", err)
	}
}

// FuzzWire: whatever bytes another node sends decode to a request, a response or an error.
func FuzzWire(f *testing.F) {
	f.Add([]byte(`{"Create":{"Topics":[{"Name":"t"}]}}`))
	f.Add([]byte(`{"Version":1,"Items":[{"Name":"t","ID":[1,2],"Err":{"Code":3,"Text":"x"}}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeRequest(b); err == nil && r == nil {
			t.Fatal("neither a request nor an error")
		}
		for _, r := range []meta.Request{&meta.CreateTopics{}, &meta.DeleteTopics{}, &meta.AlterConfigs{}, &meta.CreatePartitions{}, &meta.AllocateProducerIDs{}} {
			decodeResponse(r, b)
		}
	})
}

// TestNotFound: a node that may not know a topic yet does not answer that it is missing.
func TestNotFound(t *testing.T) {
	var c Controller
	if err := c.NotFoundError(apierr.ErrUnknownTopicOrPartition); !errors.Is(err, apierr.ErrLeaderNotAvailable) {
		t.Errorf("before this node has caught up: %v", err)
	}
	c.caughtUp.Store(true)
	if err := c.NotFoundError(apierr.ErrUnknownTopicOrPartition); !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
		t.Errorf("afterwards: %v", err)
	}
}
