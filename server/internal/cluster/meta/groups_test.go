package meta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/log/record"
)

func raiseLevel(t testing.TB, m *StateMachine) {
	t.Helper()
	if err := m.Replay(binary.AppendUvarint([]byte{recordLevel}, uint64(NewestLevel)), nil); err != nil {
		t.Fatal(err)
	}
}

// configureGroup sets configs, given as name=value, of the group q.
func configureGroup(t *testing.T, m *StateMachine, configs ...string) error {
	t.Helper()
	change := ChangeConfigs{Resource: Resource{ResourceGroup, "q"}}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		change.Changes = append(change.Changes, ConfigChange{name, ConfigSet, &value})
	}
	return do(t, m, &IncrementalAlterConfigs{Resources: []ChangeConfigs{change}}).(*AlterConfigsResult).Resources[0].Err
}

func TestQueueStarts(t *testing.T) {
	m := newMachine(t, nil)
	raiseLevel(t, m)
	mustCreate(t, m, CreateTopic{Name: "t", Partitions: 2, ReplicationFactor: -1})
	id := m.View().TopicByName("t").ID
	start := func(partition int32) Start { return m.View().Group("q").Subscription(id).Start(partition) }
	do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id, Offsets: []record.Offset{5, 6}}}})
	epoch := start(0).Epoch
	do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id, Offsets: []record.Offset{8, 9}}}}) // A second worker starts.
	do(t, m, &CreatePartitions{Topics: []AddPartitions{{Name: "t", Count: 3}}})
	do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id, Reset: map[int32]record.Offset{1: 2}}}})
	if start(0) != (Start{epoch, 5}) || start(1).Epoch <= epoch || start(1).Offset != 2 || start(2) != (Start{epoch, 0}) {
		t.Errorf("the starts are %v, %v and %v after epoch %d", start(0), start(1), start(2), epoch)
	}

	if err := configureGroup(t, m, KeyDelays+"=true"); err != nil || !m.View().TopicByID(id).Options.Delays {
		t.Errorf("the topic does not know of the delays: %v", err)
	}
	var exported bytes.Buffer
	imported := m.reset()
	if err := errors.Join(m.Export(&exported), imported.Import(&exported)); err != nil {
		t.Fatal(err)
	}
	same(t, m.View(), imported.View())
	if diff := cmp.Diff(m.View().Group("q"), imported.View().Group("q"), cmp.AllowUnexported(Group{}, Subscription{})); diff != "" {
		t.Error(diff)
	}

	do(t, m, &AlterQueue{Name: "q", Delete: true})
	if g := m.View().Group("q"); g.IsQueue || !g.Options.Delays || m.View().TopicByID(id).Options.Delays || m.View().queuePartitions != 0 {
		t.Errorf("the deleted queue is %+v", g)
	}
	before := imported.View().Group("q").Subscription(id).Start(1)
	if err := errors.Join(m.Export(&exported), imported.Import(&exported)); err != nil {
		t.Fatal(err)
	}
	m = imported
	if do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id, Resume: true}}}); start(1) != before {
		t.Errorf("declared again, the queue starts at %v, and not at %v", start(1), before)
	}
	do(t, m, &AlterQueue{Name: "q", Delete: true})
	if do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id}}}); start(1).Epoch <= before.Epoch || m.View().Group("q").FormerSubscription(id) != nil {
		t.Errorf("a share consumer starts at %v", start(1))
	}
}

func TestQueuesOfATopic(t *testing.T) {
	m := newMachine(t, nil)
	raiseLevel(t, m)
	for _, name := range []string{"t", "dlq.a", "dlq.ab"} {
		mustCreate(t, m, CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1, Configs: []Setting{{KeyTakesDeadLetters, new("true")}}})
	}
	expect := func(want string, topics ...string) {
		t.Helper()
		var exported bytes.Buffer
		imported := m.reset()
		if err := errors.Join(m.Export(&exported), imported.Import(&exported)); err != nil {
			t.Fatal(err)
		}
		for _, v := range []*View{m.View(), imported.View()} {
			var asked []*Topic
			for _, name := range topics {
				asked = append(asked, v.TopicByName(name))
			}
			got := ""
			for _, g := range v.QueuesOf(asked...) {
				got += g.Name
			}
			if got != want {
				t.Errorf("the queues of %v are %q, want %q", topics, got, want)
			}
		}
	}
	configure := func(letters string) {
		if err := configureGroup(t, m, KeyDeadLetterTopic+"="+letters); err != nil {
			t.Fatal(err)
		}
	}
	id := m.View().TopicByName("t").ID
	do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id}}})
	do(t, m, &AlterQueue{Name: "p", Start: []QueueStart{{Topic: id}}})
	configure("dlq.ab")
	expect("pq", "t", "dlq.ab")
	expect("q", "dlq.ab")
	expect("", "dlq.a")
	configure("dlq.a")
	expect("", "dlq.ab")
	do(t, m, &AlterQueue{Name: "p", Remove: []record.TopicID{id}})
	expect("q", "t")
	do(t, m, &AlterQueue{Name: "q", Delete: true, DeleteConfigs: true})
	expect("", "t", "dlq.a")
}

func TestOldestDeletedQueuesAreForgotten(t *testing.T) {
	m := newMachine(t, nil)
	raiseLevel(t, m)
	mustCreate(t, m, CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1})
	id := m.View().TopicByName("t").ID
	for i := maxDeletedQueues + 1; i > 0; i-- {
		do(t, m, &AlterQueue{Name: strconv.Itoa(i), Start: []QueueStart{{Topic: id}}})
		do(t, m, &AlterQueue{Name: strconv.Itoa(i), Delete: true})
	}
	if v := m.View(); v.groups.count != maxDeletedQueues || v.Group(strconv.Itoa(maxDeletedQueues+1)).FormerSubscription(id) != nil {
		t.Errorf("%d deleted queues are kept, or the oldest is", v.groups.count)
	}
	for g := range m.View().Groups() {
		t.Fatalf("the deleted queue %s is listed", g.Name)
	}
}

func TestGroupConfigsAreChecked(t *testing.T) {
	m := newMachine(t, nil)
	raiseLevel(t, m)
	takes := Setting{KeyTakesDeadLetters, new("true")}
	for name, configs := range map[string][]Setting{"dlq.a": {takes}, "other": {takes}, "dlq.plain": nil, "dlq.store": {takes, {KeyEventStore, new("true")}}} {
		mustCreate(t, m, CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1, Configs: configs})
	}
	for config, want := range map[string]string{
		KeyDeadLetterTopic + "=dlq.missing": "does not exist; create it",
		KeyDeadLetterTopic + "=other":       `must begin with "dlq."`,
		KeyDeadLetterTopic + "=dlq.plain":   "does not take dead letters",
		KeyDeadLetterTopic + "=dlq.store":   "is an event store",
		KeyBackoff + "=400000":              "raise that too",
		keyShareHeartbeat + "=45000":        "must be less than",
		keyLockDuration + "=30":             keyLockDuration,
		KeyOffsetReset + "=by_duration:1h":  "such as by_duration:PT1H",
		"share.priority=1":                  "share.priority",
	} {
		if err := configureGroup(t, m, config); !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", config, err)
		}
	}
	err := configureGroup(t, m, KeyDeadLetterTopic+"=dlq.a", KeyOffsetReset+"=by_duration:P1DT1.5S")
	if got := m.View().Group("q").Options; err != nil || got.DeadLetterTopic != "dlq.a" || got.Reset.Age != 24*time.Hour+1500*time.Millisecond {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestQueuesTakeTheirDefaultsFromTheBroker(t *testing.T) {
	m := newMachine(t, func(c *Config) {
		c.BrokerConfigs = map[string]string{"group.share.delivery.count.limit": "7", "group.share.record.lock.duration.ms": "9000"}
	})
	raiseLevel(t, m)
	if err := configureGroup(t, m, keyDeliveryLimit+"=2"); err != nil {
		t.Fatal(err)
	}
	if own, other := m.View().Group("q").Options, m.View().Group("other").Options; own.DeliveryLimit != 2 || own.LockDuration != 9*time.Second || other.DeliveryLimit != 7 {
		t.Errorf("the group has %+v, and another one %+v", own, other)
	}
}

func TestOnlyANewSubscriptionBecomesAGuests(t *testing.T) {
	for _, restricts := range []bool{true, false} {
		m := newMachine(t, nil)
		mustCreate(t, m, CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1})
		id := m.View().TopicByName("t").ID
		do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id, Guest: !restricts}}})
		do(t, m, &AlterQueue{Name: "q", Start: []QueueStart{{Topic: id, Guest: true, Reset: map[int32]record.Offset{0: 0}}}})
		var exported bytes.Buffer
		imported := m.reset()
		if err := errors.Join(configureGroup(t, m, KeyDelays+"=true"), m.Export(&exported), imported.Import(&exported)); err != nil {
			t.Fatal(err)
		}
		for _, v := range []*View{m.View(), imported.View()} {
			if g := v.Group("q"); !g.Consumes(id) || g.Restricts(id) != restricts || v.TopicByID(id).Options.Delays != restricts {
				t.Errorf("a queue that was created as a guest (%t) is %+v", !restricts, g)
			}
		}
	}
}
