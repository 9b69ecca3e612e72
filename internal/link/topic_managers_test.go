package link

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// topicManagers give a topic exactly the declared configs, each with the request that one kind of tool sends.
var topicManagers = map[string]func(s *side, topic string, declared settings){
	"deletes the undeclared": func(s *side, topic string, declared settings) {
		var undeclared []string
		for name := range s.ownConfigs(topic) {
			if declared[name] == "" {
				undeclared = append(undeclared, name)
			}
		}
		check(s.t, s.setConfigs(s.t.Context(), topic, declared, undeclared...))
	},
	"deletes all but defaults": func(s *side, topic string, declared settings) {
		described, err := s.admin.DescribeTopicConfigs(s.t.Context(), topic)
		check(s.t, err)
		var undeclared []string
		for _, c := range described[0].Configs {
			if declared[c.Key] == "" && c.Source.String() != "DEFAULT_CONFIG" {
				undeclared = append(undeclared, c.Key)
			}
		}
		check(s.t, s.setConfigs(s.t.Context(), topic, declared, undeclared...))
	},
	"replaces all": func(s *side, topic string, declared settings) {
		var all []kadm.AlterConfig
		for name, value := range declared {
			all = append(all, kadm.AlterConfig{Name: name, Value: &value})
		}
		altered, err := s.admin.AlterTopicConfigsState(s.t.Context(), all, topic)
		check(s.t, err)
		check(s.t, altered[0].Err)
	},
}

func (s *side) ownConfigs(topic string) settings {
	own := settings{}
	for name, c := range s.describe(topic).configs {
		if c.own {
			own[name] = c.value
		}
	}
	return own
}

// wantConfigs checks that a topic sets only own, and has the retention of the first source's brokers.
func (s *side) wantConfigs(topic string, own settings) {
	s.t.Helper()
	if got := s.ownConfigs(topic); !maps.Equal(got, own) {
		s.t.Errorf("the topic sets %v, want %v", got, own)
	}
	if got, want := s.describe(topic).configs["retention.ms"].value, cmp.Or(own["retention.ms"], "3600000000"); got != want {
		s.t.Errorf("retention.ms is %s, want %s", got, want)
	}
}

func TestCopySurvivesTopicManagers(t *testing.T) {
	declared := settings{maxMessageBytes: "5000"}
	for _, name := range slices.Sorted(maps.Keys(topicManagers)) {
		t.Run(name, func(t *testing.T) {
			manage := topicManagers[name]
			testMove(t, func(m *move) {
				m.from.create("orders", "max.message.bytes=5000")
				old := &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-20 * 24 * time.Hour)}
				check(m.T, m.from.kafka.ProduceSync(m.Context(), old).FirstErr())
				stop := m.run()
				manage(m.to, "orders", declared)
				m.from.write("orders", "ab")
				settle()
				m.wantStatus("orders", Copying, "")
				stop()
				check(m.T, m.promote())

				// The declaration gains a retention and loses it again.
				for _, own := range []settings{declared, {"retention.ms": "-1"}, declared} {
					manage(m.to, "orders", own)
					m.to.wantConfigs("orders", own)
				}
				time.Sleep(10 * time.Minute)
				m.wantEqual("orders")
				m.wantStatus("orders", Promoted, "")
			})
		})
	}
}

func TestCopyInheritsWhatItsSourceStopsSetting(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders", "retention.ms=5000000", "flush.ms=9223372036854775807")
		m.run()
		m.to.wantConfigs("orders", m.from.ownConfigs("orders"))
		check(m.T, m.from.setConfigs(m.Context(), "orders", nil, "retention.ms", "flush.ms"))
		time.Sleep(2 * configInterval)
		m.to.wantConfigs("orders", nil)
	})
}

func TestCopyOfACopyInheritsToo(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders")
		m.runBriefly()
		check(m.T, m.promote())
		m.from, m.to = m.to, newSide(m.T, "1")
		m.runBriefly()
		m.to.wantConfigs("orders", nil)
	})
}
