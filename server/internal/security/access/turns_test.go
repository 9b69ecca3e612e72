package access

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestAdmit: a client waits for what was used before it asked, and is then admitted once.
func TestAdmit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, limit := NewMeters(), &Limit{Type: ProducerByteRate, Value: 100}
		expect := func(client string, want time.Duration) {
			t.Helper()
			if got := m.Admit(limit, client, 100); got != want {
				t.Errorf("%s has to wait for %s, wanted %s", client, got, want)
			}
		}
		m.Add(limit, 1500)
		expect("first", 5*time.Second)
		m.Add(limit, 1000)
		time.Sleep(time.Second)
		expect("first", 4*time.Second)
		expect("second", 14*time.Second)
		time.Sleep(4 * time.Second)
		expect("first", 0)
		expect("first", 11*time.Second)
		expect("second", 10*time.Second)
	})
}

func TestTurnsAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, limit := NewMeters(), &Limit{Type: ProducerByteRate, Value: 1}
		m.Add(limit, 20)
		for client := range maxMeters + 10 {
			m.Admit(limit, client, 0)
		}
		if len(m.turns.at) != maxMeters {
			t.Errorf("%d turns", len(m.turns.at))
		}
		m.Add(limit, 20)
		time.Sleep(10 * time.Second)
		if m.Admit(limit, "late", 0); len(m.turns.at) != 1 {
			t.Errorf("%d turns after the others have come", len(m.turns.at))
		}
	})
}
