package server

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/tier"
)

// expectObjects counts the slices and tombstones after a wait.
func expectObjects(t *testing.T, cold string, wait time.Duration, want int) {
	t.Helper()
	err := sleep.For(t.Context(), wait+time.Microsecond) // It ends between the node's rounds.
	if found, _ := filepath.Glob(filepath.Join(cold, "shard-*/*/*")); len(found) != want || err != nil {
		t.Fatalf("got the objects %v, want %d: %v", found, want, err)
	}
}

func removeMarks(cold string) error {
	synctest.Wait() // The node may be writing one.
	return os.RemoveAll(filepath.Join(cold, "marks"))
}

func deleteTiered(t *testing.T, client *kgo.Client) {
	if _, err := kadm.NewClient(client).DeleteTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
}

func TestTierHasGraceByDefault(t *testing.T) {
	if got, err := (Tier{Location: t.TempDir()}).settings(); got.Grace != tier.DefaultGrace {
		t.Errorf("got %s, want %s: %v", got.Grace, tier.DefaultGrace, err)
	}
}

func TestRolledBackDiskFindsItsSlices(t *testing.T) {
	t.Run("swept", func(t *testing.T) { testRollback(t, true) })
	t.Run("deleted at once", func(t *testing.T) { testRollback(t, false) })
}

func testRollback(t *testing.T, awaitSweep bool) {
	data, image, cold := t.TempDir(), t.TempDir(), t.TempDir()
	runTiered(t, data, cold, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
		storeCold(t, client, false, []*kgo.Record{{Topic: "t", Key: []byte("k")}})
	})
	if err := os.CopyFS(image, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	runWithGrace(t, data, cold, time.Minute, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
		deleteTiered(t, client)
		expectObjects(t, cold, 50*time.Second, 2)
	})
	runWithGrace(t, image, cold, time.Minute, nil, func(t *testing.T, s *Server, client *kgo.Client) {
		expectObjects(t, cold, 2*time.Minute, 2)
		read, err := s.broker.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "t", Key: []byte("k"), Limit: 1})
		if err = errors.Join(err, removeMarks(cold)); err != nil || len(read.Events) != 1 {
			t.Fatalf("got %+v, want one event: %v", read, err)
		}
		if awaitSweep {
			expectObjects(t, cold, 10*time.Second, 1)
		}
		deleteTiered(t, client)
		expectObjects(t, cold, 50*time.Second, 2)
		expectObjects(t, cold, 20*time.Second, 0)
	})
}

func TestErasureEndsGrace(t *testing.T) {
	cold := t.TempDir()
	runWithGrace(t, t.TempDir(), cold, time.Hour, nil, func(t *testing.T, s *Server, client *kgo.Client) {
		storeCold(t, client, false, []*kgo.Record{{Topic: "t", Key: []byte("k")}})
		deleteTiered(t, client)
		client.PurgeTopicsFromClient("t")
		storeCold(t, client, false, []*kgo.Record{{Topic: "t", Key: []byte("k"), Value: []byte("secret")}})
		expectObjects(t, cold, 0, 3)
		request := &eventstore.TruncateRequest{Topic: "t", Key: []byte("k"), Expected: streams.ExpectAny, Before: 1, Erase: true}
		if _, err := s.broker.Streams().Truncate(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline) && sleep.For(t.Context(), time.Second) == nil; {
			if found, _ := filepath.Glob(filepath.Join(cold, "shard-*/*/*.unused-*")); len(found) == 0 {
				break
			}
		}
		expectObjects(t, cold, 7*time.Second, 2) // the redacted slice and that of the marker
		deleteTiered(t, client)
		expectObjects(t, cold, time.Minute, 4)
	})
}

func TestRollbackAcrossErasuresKeepsOtherEvents(t *testing.T) {
	for _, removed := range []string{"nothing", "marks", "index"} {
		t.Run(removed, func(t *testing.T) { testRollbackAcrossErasures(t, removed) })
	}
}

func testRollbackAcrossErasures(t *testing.T, removed string) {
	data, image, cold := t.TempDir(), t.TempDir(), t.TempDir()
	event := func(key string) *kgo.Record { return &kgo.Record{Topic: "t", Key: []byte(key), Value: []byte(key)} }
	erase := func(t *testing.T, s *Server, key string) {
		_, err := s.broker.Streams().Truncate(t.Context(), &eventstore.TruncateRequest{Topic: "t", Key: []byte(key), Expected: streams.ExpectAny, Before: 1, Erase: true})
		if err = errors.Join(err, sleep.For(t.Context(), time.Minute)); err != nil || s.broker.ErasureStats().Pending != 0 {
			t.Fatalf("got %+v, want no pending erasure: %v", s.broker.ErasureStats(), err)
		}
	}
	runTiered(t, data, cold, []kgo.Opt{kgo.ProducerLinger(time.Second)}, func(t *testing.T, _ *Server, client *kgo.Client) {
		storeCold(t, client, false, []*kgo.Record{event("a"), event("b"), event("k")})
		expectObjects(t, cold, time.Minute, 1)
	})
	err := os.CopyFS(image, os.DirFS(data))
	runTiered(t, data, cold, nil, func(t *testing.T, s *Server, _ *kgo.Client) {
		erase(t, s, "a")
		erase(t, s, "b")
	})
	err = errors.Join(err, os.Remove(filepath.Join(image, "inode")), os.RemoveAll(filepath.Join(image, removed)), os.RemoveAll(filepath.Join(cold, removed)))
	runTiered(t, image, cold, nil, func(t *testing.T, s *Server, _ *kgo.Client) {
		if err = errors.Join(err, sleep.For(t.Context(), time.Minute), removeMarks(cold), sleep.For(t.Context(), time.Minute)); err != nil {
			t.Fatal(err)
		}
		for key, want := range map[string]string{"a": "", "b": "", "k": "k"} {
			read, err := s.broker.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "t", Key: []byte(key), Limit: 1})
			if err != nil || len(read.Events) != 1 || string(read.Events[0].Value) != want {
				t.Fatalf("stream %s: got %+v, want the value %q: %v", key, read, want, err)
			}
		}
		erase(t, s, "a")
	})
}

func TestCopyRewritesNoSlice(t *testing.T) {
	data, copied, cold := t.TempDir(), t.TempDir(), t.TempDir()
	runTiered(t, data, cold, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
		storeCold(t, client, false, []*kgo.Record{{Topic: "t", Key: []byte("k")}})
	})
	if err := os.CopyFS(copied, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	runTiered(t, copied, cold, nil, func(t *testing.T, s *Server, _ *kgo.Client) {
		expectObjects(t, cold, 5*time.Second, 1)
		request := &eventstore.TruncateRequest{Topic: "t", Key: []byte("k"), Expected: streams.ExpectAny, Before: 1, Erase: true}
		if _, err := s.broker.Streams().Truncate(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		expectObjects(t, cold, time.Minute, 2) // The second one has the marker.
	})
}
