package blob_test

import (
	"bytes"
	"crypto/rand"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

func TestPacedObjectsAreWhole(t *testing.T) {
	store, ctx := blob.Directory(t.TempDir()), blob.WithPace(t.Context(), time.Hour)
	for _, size := range []int{0, blob.StepBytes, 2*blob.StepBytes + 1} {
		want := make([]byte, size)
		rand.Read(want)
		if err := store.Put(ctx, "object", want); err != nil {
			t.Fatal(err)
		}
		if got, err := store.Get(ctx, "object", nil); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %d of %d bytes: %v", len(got), size, err)
		}
	}
}
