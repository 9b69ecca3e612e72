package backup

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

func TestErasureOutlivesTheChainsThatBeganBeforeIt(t *testing.T) {
	for _, test := range []struct {
		name       string
		began      int // The expiring chain's head is of minute 10, and its erasure of minute 20.
		continuous bool
		want       int
	}{
		{"a successor that may have stopped", 5, true, 1},
		{"a single backup after the last point", 15, false, 1},
		{"a clock that is slightly ahead", 20, false, 1},
		{"a later backup", 25, false, 0},
	} {
		store := blob.Directory(t.TempDir())
		dir := func(began int) string { return minute(began).Format(timeLayout) + "-abcdefgh/" }
		put := func(began int, key string, value any) error {
			return newUploads(t.Context(), store, dir(began)).putAfterAll(key, value)
		}
		chain := func(began, updated int, continuous bool) error {
			return put(began, headKey, head{Cluster: "a", Continuous: continuous, First: minute(began), Updated: minute(updated), Newest: &Point{Time: minute(updated)}})
		}
		err := errors.Join(
			chain(0, 10, true), put(0, erasuresDir+minute(20).Format(timeLayout)+"-abcdefgh", erasureList{}),
			chain(test.began, 45, test.continuous), chain(30, 50, true),
			expire(t.Context(), store, "a", minute(50), 10*time.Minute, func(string, head) bool { return false }))
		left, listErr := store.List(t.Context(), dir(0)+erasuresDir)
		if err != nil || listErr != nil || len(left) != test.want {
			t.Errorf("%s: the erasures are %v: %v, %v", test.name, left, err, listErr)
		}
	}
}

func TestChainExpiresOnceItsSuccessorCoversTheRetention(t *testing.T) {
	old := head{Cluster: "a", Continuous: true, First: minute(0), Updated: minute(10), Newest: &Point{Time: minute(10)}}
	// After an outage of the backup, only the old chain can restore the times from minute 10 to 30.
	successor := head{Cluster: "a", Continuous: true, First: minute(30), Updated: minute(50), Newest: &Point{Time: minute(50)}}
	all := map[string]head{"old": old, "successor": successor}
	for limit, want := range map[int]bool{5: false, 20: false, 31: true} {
		if got := isExpired(old, all, "a", minute(limit)); got != want {
			t.Errorf("with a retention back to minute %d, the chain has expired: %t", limit, got)
		}
	}
}

func TestIdleAncestorGetsTimeToRenewItsChain(t *testing.T) {
	const retention = 20 * time.Minute
	all := map[string]head{
		"old": {Cluster: "a", Continuous: true, Retention: retention, Updated: minute(0)},
		"new": {Cluster: "b", Continuous: true, Ancestors: []string{"a"}},
	}
	for silence, want := range map[time.Duration]bool{retention + pointInterval: false, retention + 2*time.Minute: true} {
		if got := newOwner(all, "b", minute(0).Add(silence), retention).mayDelete(all["old"]); got != want {
			t.Errorf("after a silence of %v, the chain may be deleted: %v", silence, got)
		}
	}
}

func TestChainsThatNeverExpireAreAbandoned(t *testing.T) {
	const retention = 10 * time.Minute
	chain := func(cluster string, updated int) head {
		return head{Cluster: cluster, Continuous: true, Retention: retention, Updated: minute(updated), Newest: &Point{Time: minute(updated)}}
	}
	own, single := chain("own", 50), chain("other", 0)
	single.Continuous = false
	own.Ancestors, own.Origins = []string{"replaced", "returned"}, []int64{minute(1).UnixMilli()}
	all := map[string]head{
		"own": own, "own, old": chain("own", 5), "single": single, "replaced": chain("replaced", 0),
		"living": chain("living", 45), "living, old": chain("living", 5),
		"first attempt": chain("attempt", 3), "returned": chain("returned", 20),
		"first upload": {Cluster: "drill", Continuous: true, Retention: retention, Updated: minute(3)},
		"deleted":      {Cluster: "drill", Continuous: true, Retention: retention, Updated: minute(3), First: minute(2)},
	}
	if got, want := abandonedChains(all, "own", minute(50), retention), []string{"first attempt", "first upload", "returned"}; !slices.Equal(got, want) {
		t.Errorf("the abandoned chains are %q, want %q", got, want)
	}
	if got := abandonedChains(all, "just restored", minute(50), retention); len(got) > 0 {
		t.Errorf("a cluster without a restore point calls %q abandoned", got)
	}
}

func TestEachAncestorHasItsOwnFork(t *testing.T) {
	// Cluster b was restored from minute 10 of a, and recovered as c with minute 20. Then d was restored from minute 30.
	at := func(n int) int64 { return minute(n).UnixMilli() }
	own := head{
		Cluster: "d", Ancestors: []string{"a", "b", "c"}, Origins: []int64{at(10), at(30)},
		Former: []string{"b"}, Recovered: map[string]int64{"b": at(20)},
	}
	o := newOwner(map[string]head{"own": own}, "d", minute(50), time.Minute)
	for _, test := range []struct {
		cluster        string
		restores, fork int
	}{{"a", 0, 10}, {"b", 1, 20}, {"c", 1, 30}} {
		for end, want := range map[int]bool{test.fork: true, test.fork + 1: false} {
			h := head{Cluster: test.cluster, Lineage: make([]int64, test.restores), Newest: &Point{Time: minute(end)}}
			if got := o.mayDelete(h); got != want {
				t.Errorf("the chain of %s that ends in minute %d may be deleted: %v", test.cluster, end, got)
			}
		}
	}
}
