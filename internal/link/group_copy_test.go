package link

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/metrics"
)

// join adds a member that commits nothing.
func (s *side) join(group, topic string) (leave func()) {
	member := s.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	settle()
	return member.Close
}

func (s *side) deleteGroup(name string) {
	s.t.Helper()
	deleted, err := s.admin.DeleteGroup(s.t.Context(), name)
	check(s.t, cmp.Or(err, deleted.Err))
}

func (s *side) wantOffsets(name, want string) {
	s.t.Helper()
	groups, err := s.groups(s.t.Context(), func(listed string) bool { return listed == name })
	if got := groups[name].formatOffsets(groups[name].topics()); err != nil || got != want {
		s.t.Errorf("group %s has the offsets %q, want %q: %v", name, got, want, err)
	}
}

func editListedGroups(change func(*kmsg.ListGroupsResponseGroup)) edit {
	return func(_ kmsg.Request, response kmsg.Response) {
		if list, ok := response.(*kmsg.ListGroupsResponse); ok {
			for i := range list.Groups {
				change(&list.Groups[i])
			}
		}
	}
}

func TestGroupIsJudgedByAllItsTopics(t *testing.T) {
	testMove(t, func(m *move) {
		for _, topic := range []string{"orders", "ledger"} {
			m.from.create(topic)
			m.from.write(topic, "abc")
			m.from.commit("billing", topic, 1)
		}
		m.runBriefly()
		m.from.commit("billing", "ledger", 3)
		promoted, err := m.process().Promote(m.Context(), PromoteOptions{Topics: []string{"orders"}})
		if err != nil || promoted.Groups[0].State != GroupBehind || promoted.Groups[0].Behind != 2 {
			m.Errorf("the promotion returns %+v and %v", promoted, err)
		}
		m.runBriefly()
		m.config.Topics = NewFilter([]string{"orders"}, nil)
		m.wantStatus("billing", GroupEqual, "")

		m.from.write("ledger", "def")
		m.from.trim("ledger", 5)
		m.wantStatus("billing", GroupPartial, "")
		m.config.Topics = Filter{}
		m.wantStatus("billing", GroupBlocked, "")
	})
}

func TestSourceListsGroupsWithoutStates(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders")
		m.from.commit("billing", "orders", 0)
		leave := m.from.join("billing", "orders")
		withoutStates := editListedGroups(func(g *kmsg.ListGroupsResponseGroup) { g.GroupState = "" })
		m.imitate(withoutStates)
		m.runBriefly()
		m.wantStatus("billing", GroupActive, "")
		leave()
		m.wantStatus("billing", GroupEqual, "")

		m.imitate(func(request kmsg.Request, response kmsg.Response) {
			withoutStates(request, response)
			if described, ok := response.(*kmsg.DescribeGroupsResponse); ok {
				described.Groups[0].ErrorCode = kerr.UnknownServerError.Code
			}
		})
		m.wantStatus("billing", GroupUnknown, "")
	})
}

func TestGroupDeletedInTheSource(t *testing.T) {
	testMove(t, func(m *move) {
		groups := []string{"unused", "returning", "advanced", "joined"}
		for _, topic := range []string{"orders", "ledger"} {
			m.from.create(topic)
			m.from.write(topic, "abcdefgh")
			for _, name := range append(groups, "unseen", "promoted") {
				m.from.commit(name, topic, 6)
			}
		}
		m.runBriefly()
		m.from.deleteGroup("unseen")
		m.run()
		m.wantStatus("unseen", GroupAhead, "")

		m.to.commit("advanced", "orders", 7)
		m.to.join("joined", "orders")()
		for _, name := range groups {
			m.from.deleteGroup(name)
		}
		m.from.commit("returning", "orders", 2)
		settle()
		m.to.wantOffsets("unused", "")
		m.to.wantOffsets("returning", "orders,0,2")
		m.wantStatus("returning", GroupEqual, "")

		// The groups that have moved keep their offsets, even if a stray consumer starts in the source.
		for _, name := range groups {
			m.from.commit(name, "orders", 3)
		}
		check(m.T, m.promote())
		m.from.deleteGroup("promoted")
		settle()
		m.to.wantOffsets("unused", "orders,0,3")
		m.to.wantOffsets("advanced", "ledger,0,6 orders,0,7")
		m.to.wantOffsets("joined", "ledger,0,6 orders,0,6")
		m.to.wantOffsets("promoted", "ledger,0,6 orders,0,6")
	})
}

func TestOnlyADeletedGroupLosesItsOffsets(t *testing.T) {
	testMove(t, func(m *move) {
		for _, topic := range []string{"orders", "deleted"} {
			m.from.create(topic)
			m.from.write(topic, "abc")
			m.from.commit("of-"+topic, topic, 2)
		}
		hideFrom := time.Now().Add(2 * roundInterval)
		m.imitate(editListedGroups(func(g *kmsg.ListGroupsResponseGroup) {
			if time.Now().After(hideFrom) {
				g.Group = "another"
			}
		}))
		m.run()
		_, err := m.from.admin.DeleteTopic(m.Context(), "deleted")
		check(m.T, err)
		settle()
		m.to.wantOffsets("of-orders", "orders,0,2")
		m.to.wantOffsets("of-deleted", "deleted,0,2")
	})
}

func TestGroupMetrics(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders")
		m.from.commit("billing", "orders", 0)
		l, registry := m.process(), metrics.NewRegistry()
		l.Observe(registry)
		ctx, cancel := context.WithCancel(m.Context())
		defer cancel()
		go l.Run(ctx)
		wantState := func(state string) {
			m.Helper()
			var text strings.Builder
			check(m.T, registry.Write(&text))
			if !strings.Contains(text.String(), `stela_link_group_state{group="billing",state="`+state+`"} 1`) ||
				strings.Contains(text.String(), "stela_link_group_behind_offsets{") == (state == "unknown") {
				m.Errorf("want the state %s, got\n%s", state, &text)
			}
		}
		settle()
		wantState("equal")
		m.from.nodes.Stop(1)
		time.Sleep(3 * requestTimeout)
		wantState("unknown")
	})
}

func (s *side) position(queue, topic string, positions ...int64) {
	s.t.Helper()
	var offsets kadm.Offsets
	for number, at := range positions {
		offsets.AddOffset(topic, int32(number), at, -1)
	}
	check(s.t, s.setPositions(s.t.Context(), queue, offsets))
}

func TestShareGroupGetsItsPosition(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("jobs")
		m.from.write("jobs", "abcdefgh")
		m.from.position("workers", "jobs", 2)
		m.wantStatus("workers", GroupBehind, "")
		stop := m.run()
		for _, at := range []int64{4, 1, 5} {
			m.from.position("workers", "jobs", at)
			settle()
			m.wantStatus("workers", GroupEqual, "")
		}
		if _, text := m.to.nodes.GetFrom(1, "/metrics"); !strings.Contains(text, "\nstela_queue_discarded_records_total 0\n") {
			m.Error("Stela counts the jobs that the source has finished as discarded")
		}

		// Workers that use HTTP are no members, so the queue must outlast its share group.
		m.from.deleteGroup("workers")
		settle()
		m.to.wantOffsets("workers", "jobs,0,5")
		m.wantStatus("workers", GroupAhead, "")
		m.from.position("workers", "jobs", 3)
		settle()
		m.to.wantOffsets("workers", "jobs,0,3")

		stop()
		m.from.position("workers", "jobs", 6)
		check(m.T, m.promote())
		worker := m.to.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
		if jobs := worker.PollFetches(m.Context()).Records(); len(jobs) != 2 || jobs[0].Offset != 6 {
			m.Errorf("the worker got %v", jobs)
		}
		m.wantStatus("workers", GroupMoved, "")
	})
}

// Kafka omits a partition that was added after the last worker had left.
func TestQueueSkipsNothingWhereTheSourceHasNoPosition(t *testing.T) {
	testMove(t, func(m *move) {
		_, err := m.from.admin.CreateTopic(m.Context(), 3, 1, nil, "jobs")
		check(m.T, err)
		for number := range int32(3) {
			check(m.T, m.from.kafka.ProduceSync(m.Context(), &kgo.Record{Topic: "jobs", Partition: number}).FirstErr())
		}
		m.runBriefly()
		m.from.position("workers", "jobs", 1, 1, 1)
		m.imitateShareGroups(func(_ kmsg.Request, response kmsg.Response) {
			if described, ok := response.(*kmsg.DescribeShareGroupOffsetsResponse); ok {
				jobs := &described.Groups[0].Topics[0]
				jobs.Partitions = jobs.Partitions[:2]
				jobs.Partitions[1].StartOffset = -1
			}
		})
		m.runBriefly()
		m.to.wantOffsets("workers", "jobs,0,1 jobs,1,0 jobs,2,0")
	})
}

func TestPlanNamesShareGroupsAndStreamsGroups(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("jobs")
		m.from.create("other")
		m.from.commit("counter", "jobs", 0)
		for queue, topic := range map[string]string{"workers": "jobs", "excluded": "jobs", "unrelated": "other"} {
			m.from.position(queue, topic, 0)
		}
		m.imitate(editListedGroups(func(g *kmsg.ListGroupsResponseGroup) {
			if g.Group == "counter" {
				g.ProtocolType = streamsProtocol
			}
		}))
		m.config.Topics, m.config.Groups = NewFilter([]string{"jobs"}, nil), NewFilter(nil, []string{"excluded"})
		plan, err := New(m.config).Plan(m.Context())
		check(m.T, err)
		notes := strings.Join(plan.LeftBehind, "\n")
		for _, want := range []string{"streams group counter", "group.protocol=classic", "share group excluded, which"} {
			if !strings.Contains(notes, want) || strings.Contains(notes, "unrelated") || strings.Contains(notes, "workers") || !slices.Equal(plan.Groups, []string{"counter", "workers"}) {
				m.Errorf("want %q in the plan %+v", want, plan)
			}
		}
	})
}

// Kafka reports a share group's position from before its last acknowledgement.
func TestQueueRepeatsNothingIfTheWorkersHaveFinished(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("jobs")
		m.from.write("jobs", "abcdef")
		m.from.position("workers", "jobs", 5)
		m.imitateShareGroups(func(_ kmsg.Request, response kmsg.Response) {
			if described, ok := response.(*kmsg.DescribeShareGroupOffsetsResponse); ok {
				p := &described.Groups[0].Topics[0].Partitions[0]
				p.StartOffset = min(p.StartOffset, 2)
			}
		})
		stop := m.run()
		m.to.wantOffsets("workers", "jobs,0,2")
		if status, err := New(m.config).Status(m.Context()); err != nil || !strings.Contains(status.Groups[0].Notes[0], "repeats up to 3 settled records") {
			m.Errorf("the status is %+v: %v", status, err)
		}
		m.from.position("workers", "jobs", 6)
		settle()
		m.from.write("jobs", "ghi")
		settle()
		stop()
		m.run()
		m.to.wantOffsets("workers", "jobs,0,6")
		m.wantStatus("workers", GroupEqual, "")

		m.from.position("workers", "jobs", 1)
		settle()
		m.to.wantOffsets("workers", "jobs,0,1")
	})
}

func TestGroupGetsTheSourcesProgressOnceItHasLeftStela(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders")
		m.from.write("orders", "abcdefgh")
		m.from.commit("billing", "orders", 2)
		m.run()
		leave := m.to.join("billing", "orders")
		m.from.commit("billing", "orders", 6)
		settle()
		m.to.wantOffsets("billing", "orders,0,2")
		leave()
		settle()
		m.to.wantOffsets("billing", "orders,0,6")
	})
}
