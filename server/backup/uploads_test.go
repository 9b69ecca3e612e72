package backup

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A slowPutter takes a fixed time for each object, and counts the uploads that run at once.
type slowPutter struct {
	delay time.Duration

	mu            sync.Mutex
	running, peak int
}

func (s *slowPutter) add(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running += n
	s.peak = max(s.peak, s.running)
}

func (s *slowPutter) Put(context.Context, string, []byte) error {
	s.add(1)
	defer s.add(-1)
	time.Sleep(s.delay)
	return nil
}

func TestUploadsWidenWhenLate(t *testing.T) {
	const extra = 12
	object := make([]byte, objectBytes)
	for _, test := range []struct {
		name          string
		delay         time.Duration
		objects, want int
	}{
		{"in time", time.Second / 10, 100, parallelism},
		{"late", time.Second / 10, 500, parallelism + extra},
		{"late on a full link", 3 * time.Second, 500, parallelism},
	} {
		bubble.Test(t, func(t *testing.T) {
			store := &slowPutter{delay: test.delay}
			u := newWideningUploads(t.Context(), store, "", extra)
			for range test.objects {
				u.begin()
				if err := u.start("key", object); err != nil {
					t.Fatal(err)
				}
			}
			if err := u.wait(); err != nil || store.peak != test.want {
				t.Errorf("%s: %d uploads at once, want %d: %v", test.name, store.peak, test.want, err)
			}
		})
	}
}
