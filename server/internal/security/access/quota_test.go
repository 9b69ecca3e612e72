package access

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/stela-db/stela/log/record"
)

// entity returns an entity with pairs of types and names; the name * is the default.
func entity(t testing.TB, pairs ...string) (e QuotaEntity) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		name := &pairs[i+1]
		if *name == "*" {
			name = nil
		}
		if err := e.Add(pairs[i], name); err != nil {
			t.Fatal(err)
		}
	}
	return e
}

func withQuota(t testing.TB, rules *Rules, e QuotaEntity, kind QuotaType, limit float64) *Rules {
	t.Helper()
	q := Quota{e, kind}
	if err := q.Check(limit); err != nil {
		t.Fatal(err)
	}
	next, err := rules.Apply(QuotaRow(&q, &limit))
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// TestMostSpecificQuota removes one quota after another, and the next one in Kafka's order counts.
func TestMostSpecificQuota(t *testing.T) {
	order := []struct {
		entity QuotaEntity
		shared Limit // who shares it
	}{
		{entity(t, "user", "alice", "client-id", "app"), Limit{User: "alice", ClientID: "app"}},
		{entity(t, "user", "alice", "client-id", "*"), Limit{User: "alice", ClientID: "app"}},
		{entity(t, "user", "alice"), Limit{User: "alice"}},
		{entity(t, "user", "*", "client-id", "app"), Limit{User: "alice", ClientID: "app"}},
		{entity(t, "user", "*", "client-id", "*"), Limit{User: "alice", ClientID: "app"}},
		{entity(t, "user", "*"), Limit{User: "alice"}},
		{entity(t, "client-id", "app"), Limit{ClientID: "app"}},
		{entity(t, "client-id", "*"), Limit{ClientID: "app"}},
	}
	rules := &Rules{}
	for i := range order {
		rules = withQuota(t, rules, order[i].entity, ProducerByteRate, float64(i))
	}
	rules = withQuota(t, rules, entity(t, "user", "bob"), ProducerByteRate, 100)
	for i := range order {
		want := order[i].shared
		want.Type, want.Value = ProducerByteRate, float64(i)
		if got := rules.Quotas().ForClient(ProducerByteRate, "alice", "app"); got != want {
			t.Errorf("%+v, wanted %+v", got, want)
		}
		if got := rules.Quotas().ForClient(ConsumerByteRate, "alice", "app"); got != (Limit{}) {
			t.Errorf("another type: %+v", got)
		}
		var err error
		if rules, err = rules.Apply(QuotaRow(&Quota{order[i].entity, ProducerByteRate}, nil)); err != nil {
			t.Fatal(err)
		}
	}
	if got := rules.Quotas().ForClient(ProducerByteRate, "alice", "app"); got != (Limit{}) {
		t.Errorf("after the last one: %+v", got)
	}
}

func TestQuotaOfAddresses(t *testing.T) {
	rules := withQuota(t, &Rules{}, entity(t, "ip", "::ffff:10.0.0.1"), ConnectionCreationRate, 5)
	rules = withQuota(t, rules, entity(t, "ip", "*"), ConnectionCreationRate, 1)
	for address, want := range map[string]float64{"10.0.0.1": 5, "::ffff:10.0.0.1": 5, "10.0.0.2": 1, "fe80::1%eth0": 1} {
		if got := rules.Quotas().ForIP(netip.MustParseAddr(address)); got.Value != want || got.IP == "" {
			t.Errorf("%s: %+v", address, got)
		}
	}
}

func TestQuotasWithoutSense(t *testing.T) {
	for _, test := range []struct {
		entity QuotaEntity
		kind   QuotaType
		limit  float64
	}{
		{QuotaEntity{}, ProducerByteRate, 1},
		{entity(t, "user", "a", "ip", "1.1.1.1"), ConnectionCreationRate, 1},
		{entity(t, "user", "a"), ConnectionCreationRate, 1},
		{entity(t, "ip", "*"), ConsumerByteRate, 1},
		{entity(t, "user", "a"), ConsumerByteRate, -1},
	} {
		if err := (&Quota{test.entity, test.kind}).Check(test.limit); !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", test, err)
		}
	}
	for kind, name := range map[string]string{"group": "a", UserEntity: "", IPEntity: "example.com"} {
		if err := (&QuotaEntity{}).Add(kind, &name); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s %q: %v", kind, name, err)
		}
	}
	twice := entity(t, "user", "a")
	if err := twice.Add(UserEntity, nil); !errors.Is(err, ErrInvalid) {
		t.Errorf("two users: %v", err)
	}
}

func TestQuotaRowsComeBack(t *testing.T) {
	rules := withQuota(t, &Rules{}, entity(t, "user", "*", "client-id", "app"), RequestPercentage, 12.5)
	rules = withQuota(t, rules, entity(t, "ip", "10.0.0.1"), ConnectionCreationRate, 3)
	loaded := &Rules{}
	if err := rules.Rows(loaded.Load); err != nil {
		t.Fatal(err)
	}
	var before, after []Quota
	for q, limit := range rules.Quotas().All() {
		before = append(before, q)
		if got := loaded.Quotas().limits.get(q); got != limit {
			t.Errorf("%+v: %g, wanted %g", q, got, limit)
		}
	}
	for q := range loaded.Quotas().All() {
		after = append(after, q)
	}
	if len(before) != 2 || !slices.Equal(before, after) || loaded.Count() != 2 {
		t.Errorf("%v came back as %v", before, after)
	}
	for _, row := range []Row{{[]byte{rowQuota}, nil}, {[]byte{rowQuota, 1, 0, 0, 0}, []byte{1}}, {[]byte{rowQuota, 1, 9, 0, 0}, make([]byte, 8)}} {
		if _, err := rules.Apply(row); !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("row %x: %v", row.Key, err)
		}
	}
	var none *Quotas
	for range none.All() {
		t.Error("no quotas yield one")
	}
}
