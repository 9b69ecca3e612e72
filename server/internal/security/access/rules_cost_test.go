package access

import (
	"fmt"
	"runtime"
	"testing"
	"time"
)

// manyRules has n rules of each kind, of which the ACLs share a topic or a principal.
func manyRules(t testing.TB, n int) *Rules {
	t.Helper()
	rules := &Rules{}
	for i := range n {
		for _, row := range rowsOfEachKind(t, fmt.Sprint(i)) {
			if err := rules.Load(row); err != nil {
				t.Fatal(err)
			}
		}
	}
	return rules
}

func rowsOfEachKind(t testing.TB, name string) []Row {
	return append(newToken(t, time.Now()).CreateRows(),
		ACLRow(&ACL{Topic, Literal, "shared", UserPrincipal(name), anyHost, Read, Allow}, false),
		ACLRow(&ACL{Topic, Prefixed, name, "User:team", anyHost, Read, Allow}, false),
		CredentialRow(SHA256, name, &Credential{Iterations: MinIterations}),
		QuotaRow(&Quota{QuotaEntity{User: NamedEntity(name)}, ProducerByteRate}, new(1.0)))
}

// The allocated bytes stand for the cost, because they do not depend on the machine's load.
func TestCostOfAChangeDoesNotGrow(t *testing.T) {
	cost := func(rules *Rules) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range 20 {
			changed := rowsOfEachKind(t, fmt.Sprint("new", i))[2:] // The cluster has no room for more tokens.
			if rules.Has(changed) || !change(t, rules, changed...).Has(changed) {
				t.Fatal("the change has no effect")
			}
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := cost(manyRules(t, 100)), cost(manyRules(t, 3000)); many > 2*few {
		t.Errorf("changes allocate %d bytes beside 100 rules of each kind, and %d beside 3,000", few, many)
	}
}

func BenchmarkAddACL(b *testing.B) {
	for _, n := range []int{100, 10_000} {
		rules, row := manyRules(b, n), rowsOfEachKind(b, "new")[2:3]
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				rules.Has(row)
				change(b, rules, row...)
			}
		})
	}
}

func BenchmarkAllows(b *testing.B) {
	rules := manyRules(b, 1000)
	for b.Loop() {
		rules.allows("User:team", "10.0.0.1", Read, Resource{Topic, "500-orders"})
	}
}
