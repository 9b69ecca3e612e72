package kafka

import (
	"testing"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestSmallBudgetStaysSmallAndFitsTwoLargestBatches(t *testing.T) {
	for given, want := range map[int64]int64{0: 256 << 20, 200 << 20: 200 << 20, 1 << 20: 144 << 20} {
		if got := (Limits{TotalRequestBytes: given}).withDefaults().TotalRequestBytes; got != want || got <= 2*meta.MaxMessageBytes {
			t.Errorf("%d bytes became %d, want %d", given, got, want)
		}
	}
}
