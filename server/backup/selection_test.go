package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

func TestCover(t *testing.T) {
	for _, test := range []struct {
		name   string
		stored []span
		want   string // the last entries of the selected objects, or a part of the error
	}{
		{"consecutive", []span{{first: 1, last: 4}, {first: 5, last: 12}, {first: 13, last: 20}}, "[4 12]"},
		{"two uploaders", []span{{first: 1, last: 3}, {first: 1, last: 5}, {first: 4, last: 10}, {first: 6, last: 8}}, "[5 10]"},
		{"without what the state knows to be dead", []span{{first: 1, last: 10, asOf: 6}}, "[10]"},
		{"without what dies later", []span{{first: 1, last: 4}, {first: 5, last: 10, asOf: 7}}, "entries 5 to 10"},
		{"gap", []span{{first: 1, last: 4}, {first: 8, last: 10}}, "entries 5 to 7"},
	} {
		entries := []blob.Entry{{Name: "000000000006-abcdefgh-0.state"}}
		for _, s := range test.stored {
			entries = append(entries, blob.Entry{Name: strings.TrimPrefix(s.key(1), shardDir(1))})
		}
		selected, err := cover("chain/", 1, entries, ShardPoint{Index: 10, State: State{Index: 6}})
		var lasts []int
		for _, s := range selected {
			lasts = append(lasts, int(s.last))
		}
		if got := fmt.Sprint(lasts, err); !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
	}
}

func minute(n int) time.Time { return time.Date(2026, 1, 1, 0, n, 0, 0, time.UTC) }

func TestChoose(t *testing.T) {
	chains := []Chain{
		{Name: "first", Cluster: "a", Points: []time.Time{minute(1), minute(3), minute(5)}},
		{Name: "second", Cluster: "a", Points: []time.Time{minute(4), minute(6)}},
		{Name: "unfinished", Cluster: "a"},
		{Name: "restored", Cluster: "b", lineage: []int64{minute(7).UnixMilli()}, Points: []time.Time{minute(8), minute(9)}},
	}
	for at, want := range map[time.Time]string{{}: "restored 9", minute(2): "first 1", minute(4): "second 4", minute(5): "first 5", minute(7): "second 6"} {
		if chosen, point, err := choose(chains, at); err != nil || fmt.Sprint(chosen.Name, " ", point.Minute()) != want {
			t.Errorf("at %v: %v, %v, %v; want %s", at, chosen, point, err, want)
		}
	}
	if _, _, err := choose(chains, minute(0)); !errors.Is(err, ErrNoPoint) || !strings.Contains(err.Error(), "00:01:00") {
		t.Errorf("before the first point: %v", err)
	}
	chains[1].Points = append(chains[1].Points, minute(10))
	if _, _, err := choose(chains, time.Time{}); err == nil || !strings.Contains(err.Error(), "both backed up") {
		t.Errorf("with two clusters at once: %v", err)
	}
	chains[3].Points = append(chains[3].Points, minute(20))
	if chosen, _, err := choose(chains, time.Time{}); err != nil || chosen.Name != "restored" {
		t.Errorf("long after the first cluster has stopped: %v, %v", chosen, err)
	}
}

func TestOnlyReplacedChainsExpire(t *testing.T) {
	continuous := func(cluster string, first, updated int) head {
		return head{Cluster: cluster, Continuous: true, First: minute(first), Updated: minute(updated), Newest: &Point{Time: minute(updated)}}
	}
	heads := map[string]head{
		"replaced":      continuous("a", 1, 3),
		"idle":          continuous("a", 3, 4), // It has the last point before the limit.
		"current":       continuous("a", 11, 20),
		"other cluster": continuous("b", 0, 1),
		"single":        {Cluster: "a", First: minute(0), Updated: minute(0), Newest: &Point{}},
		"abandoned":     {Cluster: "a", Continuous: true, Updated: minute(2)},
		"uploading":     {Cluster: "a", Continuous: true, Updated: minute(19)},
		"damaged":       {},
	}
	for name, h := range heads {
		got := newOwner(heads, "a", minute(20), 10*time.Minute).mayDelete(h) && isExpired(h, heads, "a", minute(10))
		if got != slices.Contains([]string{"replaced", "abandoned"}, name) {
			t.Errorf("%s: expired is %v", name, got)
		}
	}
}
