package clustertest

import (
	"errors"
	"math"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// FuzzParseReceipt: a receipt has one spelling, by which responses list it, and an offset that cannot overflow.
func FuzzParseReceipt(f *testing.F) {
	valid := queue.Receipt{Partition: 3, Offset: 16, Holder: math.MaxUint64}.String()
	for _, seed := range []string{"", valid, valid + "=", valid + "\n", valid[1:], valid[:len(valid)-1] + "B", queue.Receipt{Offset: -1}.String()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		receipt, err := queue.ParseReceipt(text)
		switch {
		case err != nil && (text == valid || !errors.Is(err, apierr.ErrInvalidRequest)):
			t.Fatal(err)
		case err == nil && (receipt.String() != text || receipt.Offset < 0 || receipt.Offset > math.MaxInt64>>1):
			t.Fatalf("%q is read as %#v", text, receipt)
		}
	})
}
