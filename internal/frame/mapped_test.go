//go:build (linux || darwin) && !race

package frame

import (
	"bytes"
	"testing"

	"github.com/stela-db/stela/internal/bubble"
)

// Memory that one class no longer needs goes to the next without being cleared.
func TestSlabChangesItsClass(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewMappedPool(16 * hugePage)
		f := p.Get(hugePage - Prefix)
		copy(f.Bytes(), bytes.Repeat([]byte{'x'}, f.Cap()))
		f.Release()
		if f = p.Get(100_000); f.Bytes()[0] != 'x' || p.Bytes() != hugePage {
			t.Errorf("the frame begins with %q, and the pool has %d bytes", f.Bytes()[0], p.Bytes())
		}
	})
}
