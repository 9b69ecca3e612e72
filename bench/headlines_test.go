package bench

import "testing"

func TestHeadlinesCompareTurnsAndShowFailures(t *testing.T) {
	bulk := func(peer string, pair int, figures Figures) Result {
		return Result{Workload: "B1", Peer: peer, Pair: pair, Figures: figures}
	}
	rows := rowsOf([]Result{
		bulk(peerStela, 1, Figures{FigureThroughput: 200}),
		bulk(peerStela, 2, Figures{FigureThroughput: 400}),
		bulk(peerStela, 3, Figures{FigureThroughput: 400, FigureErrors: 1}),
		bulk(peerKafkaSync, 1, Figures{FigureThroughput: 100}),
		{Workload: "B1", Peer: peerKafka, Pair: 1, Failed: "a node exited"},
		{Workload: "B1", Peer: peerPostgres, Pair: 1, Failed: notSupported},
	})
	h := headlines[0]
	if factor := h.factor(rows, peerKafkaSync); factor != 2 {
		t.Errorf("Stela is %v times better than a peer that reached half of it in their only round", factor)
	}
	for peer, want := range map[string]string{
		peerStela: "**400**, with errors", peerKafkaSync: "100 ¹", peerKafka: "failed", peerPostgres: "", peerNATSSync: "",
	} {
		if got := h.cell(rows, peer); got != want {
			t.Errorf("%s: %q, want %q", peer, got, want)
		}
	}
}

func TestHeadlineWithTLSShowsThePeersWithTLS(t *testing.T) {
	var results []Result
	for peer, rate := range map[string]float64{peerStela: 100, peerKafka: 200, peerStelaTLS: 90, peerKafkaTLS: 30} {
		results = append(results, Result{Workload: "B12", Part: partCold, Peer: peer, Pair: 1, Figures: Figures{FigureThroughput: rate}})
	}
	h := headline{workload: "catch-up", part: partCold, figure: FigureThroughput, tls: true}
	if factor := h.factor(rowsOf(results), peerKafka); factor != 3 {
		t.Errorf("Stela is %v times better, want 3", factor)
	}
}

func TestHeadlineHasNoWinnerIfTheTurnsOverlap(t *testing.T) {
	var results []Result
	for peer, rates := range map[string][]float64{peerStela: {205, 210, 221}, peerKafka: {175, 180, 268}} {
		for i, rate := range rates {
			results = append(results, Result{Workload: "B1", Peer: peer, Pair: i + 1, Figures: Figures{FigureThroughput: rate, FigureServerCPU: rate}})
		}
	}
	for _, h := range headlines[:2] {
		if own, other := h.cell(rowsOf(results), peerStela), h.cell(rowsOf(results), peerKafka); own != "210" || other != "180" {
			t.Errorf("%s: %q against %q, want no bold figure", h.what, own, other)
		}
	}
}
