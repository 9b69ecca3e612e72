package httpapi

import "testing"

func TestOneAddressGetsMostOfALimit(t *testing.T) {
	for limit, want := range map[int][2]int{0: {15_000, 12_000}, 1: {1, 1}, 64: {60, 60}} {
		c := Config{MaxConnections: limit, MaxSubscriptions: limit}.withDefaults()
		if got := [2]int{c.MaxConnectionsPerIP, c.MaxSubscriptionsPerIP}; got != want {
			t.Errorf("one address gets %d of %d, want %d", got, limit, want)
		}
	}
}
