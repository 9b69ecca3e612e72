package kafka

import (
	"testing"

	"github.com/stela-db/stela/server/meta"
)

func TestSmallBudgetStaysSmallAndFitsTheLargestBatch(t *testing.T) {
	for given, want := range map[int64]int64{0: 256 << 20, 128 << 20: 128 << 20, 1 << 20: 96 << 20} {
		if got := (Limits{TotalRequestBytes: given}).withDefaults().TotalRequestBytes; got != want || got < meta.MaxMessageBytes {
			t.Errorf("%d bytes became %d, want %d", given, got, want)
		}
	}
}
