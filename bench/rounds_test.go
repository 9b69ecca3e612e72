package bench

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestStolenTurnsAreRepeated(t *testing.T) {
	for _, test := range []struct {
		stolen            string // by attempt; x makes the attempt fail
		attempts, counted int
		failures          int
	}{
		{"0.05 0", 1, 0, 0},
		{"0.06 0.01 0", 2, 1, 0},
		{"0.3 0.1 0.2 0", 3, 1, 0},
		{"0.07 0.06 0", 2, 0, 0},
		{"0.3 x 0", 2, 0, 1},
	} {
		program := script(t, `[ $1 = version ] && exit 0
echo >>"$0.calls"; set -- - `+test.stolen+`; shift $(wc -l <"$0.calls")
echo '{"event":"begin"}'
echo '{"event":"end","seconds":1,"figures":{"stolen_share":'$1'}}'`)
		dir, attempts := t.TempDir(), 0
		err := Run(t.Context(), Settings{
			Workloads: []Config{workloadNamed("appends")}, Peers: []*Peer{{Name: "p", Program: program}}, Pairs: 1,
			Repeats: MaxRepeats, Quick: true, Out: dir, Data: filepath.Join(dir, "data"), Finished: func(Result) { attempts++ },
		})
		if err != nil {
			t.Fatal(err)
		}
		_, results, err := ReadResults(dir)
		if err != nil || attempts != test.attempts || len(results) != 1+test.failures || results[0].Repeat != test.counted {
			t.Errorf("%+v: %d attempts left %+v: %v", test, attempts, results, err)
		}
	}
}

func TestBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBudget(30 * time.Minute)
		time.Sleep(15 * time.Minute)
		if !b.spendOnRepeat(30*time.Second) || b.spendOnRepeat(time.Second) {
			t.Error("repeats do not get a thirtieth of the time so far")
		}
		next := round{Config{ID: "B1"}, 2, []*Peer{{Name: "a"}, {Name: "b"}}}
		b.turns[[2]string{"B1", "a"}], b.turns[[2]string{"B1", "b"}] = time.Minute, 2*time.Minute
		time.Sleep(11 * time.Minute)
		if !b.admits(next) {
			t.Error("a round that fits was left out")
		}
		time.Sleep(time.Second)
		if b.admits(next) {
			t.Error("a round may use the reserve")
		}
		time.Sleep(time.Hour)
		if next.pair = 1; !b.admits(next) || b.spendOnRepeat(time.Second) {
			t.Error("first rounds, and only they, must run after the limit")
		}
		if !newBudget(0).spendOnRepeat(time.Hour) {
			t.Error("a repeat was left out without a limit")
		}
	})
}

func TestPresetMeasuresEveryHeadlineThreeTimes(t *testing.T) {
	var peers []*Peer
	for _, name := range PresetPeers() {
		peers = append(peers, &Peer{Name: name})
	}
	rounds := presetRounds(peers, PresetPairs)
	for _, h := range headlines {
		if !slices.ContainsFunc(rounds, func(r round) bool { return r.pair == 3 && r.config.Name == h.workload }) {
			t.Errorf("no third round measures %q", h.what)
		}
	}
	baseline := map[string]int{}
	for i, r := range rounds {
		if slices.ContainsFunc(r.peers, func(p *Peer) bool { return p.Name == peerBaseline }) {
			baseline[r.config.Name]++
		}
		if r.config.Kind == "" || i > 0 && r.config.NeedsOwnCluster() && !rounds[i-1].config.NeedsOwnCluster() {
			t.Errorf("round %d is unknown or stops warm clusters: %+v", i, r)
		}
	}
	for _, workload := range []string{"bulk", "no-linger", "appends", "light-orders"} {
		if baseline[workload] != PresetPairs {
			t.Errorf("the baseline has %d turns at %s", baseline[workload], workload)
		}
	}
}
