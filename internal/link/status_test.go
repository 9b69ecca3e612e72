package link

import "testing"

func TestGroupIsPartialUntilAllItsTopicsAreLinked(t *testing.T) {
	testMove(t, func(m *move) {
		for _, topic := range []string{"orders", "ledger"} {
			m.from.create(topic)
			m.from.write(topic, "ab")
			m.from.commit("audit", topic, 1)
		}
		m.config.Topics = NewFilter([]string{"orders"}, nil)
		m.runBriefly()
		m.wantStatus("audit", GroupPartial, "")
		check(m.T, m.promote())
		m.config.Topics = NewFilter([]string{"ledger"}, nil)
		m.runBriefly()
		m.wantStatus("audit", GroupEqual, "")
	})
}

func TestAbandonedGroupDoesNotStopATopic(t *testing.T) {
	testMove(t, func(m *move) {
		topics := []string{"abandoned", "moved"}
		for _, topic := range topics {
			m.from.create(topic)
			m.from.write(topic, "abc")
			m.from.commit("old", topic, 1)
			m.from.trim(topic, 2)
		}
		m.runBriefly()
		m.to.commit("old", "moved", 3)
		for _, topic := range topics {
			m.from.write(topic, "def")
			m.from.commit("billing", topic, 6)
			m.from.trim(topic, 5)
		}
		m.runBriefly()
		m.wantEqual("abandoned")
		m.wantStatus("moved", Stopped, "--skip-lost")
	})
}
