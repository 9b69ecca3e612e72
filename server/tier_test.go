package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/tier"
)

// runTiered runs a node for as long as a function uses it.
func runTiered(t *testing.T, data, cold string, options []kgo.Opt, use func(*testing.T, *Server, *kgo.Client)) {
	runWithGrace(t, data, cold, -1, options, use)
}

func runWithGrace(t *testing.T, data, cold string, grace time.Duration, options []kgo.Opt, use func(*testing.T, *Server, *kgo.Client)) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		config := onDisk(nil, pipes) // The disk is the operating system's.
		config.Data, config.Tier = data, Tier{Store: blob.Directory(cold), Grace: grace, SliceBytes: 1, MarkInterval: time.Second}
		config.Kafka[0].Bind = "n1:9092"
		s := open(t, config)
		defer closeNode(t, s)
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			return pipes.Host("client").Dial(ctx, address)
		}
		client, err := kgo.NewClient(append(options, kgo.SeedBrokers("n1:9092"), kgo.Dialer(dial))...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		use(t, s, client)
	})
}

func createTiered(t *testing.T, client *kgo.Client) error {
	configs := map[string]*string{"remote.storage.enable": new("true"), "local.retention.ms": new("0")}
	_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, configs, "t")
	return err
}

func TestCopyKeepsSlicesOfStoppedOriginal(t *testing.T) {
	t.Run("files", func(t *testing.T) {
		testCopy(t, func(from, to string) (string, error) {
			return from, errors.Join(os.Rename(from, to), os.CopyFS(from, os.DirFS(to)))
		})
	})
	t.Run("volume", func(t *testing.T) { // A rename keeps the inodes, as a clone does.
		testCopy(t, func(from, to string) (string, error) { return to, os.Rename(from, to) })
	})
}

func testCopy(t *testing.T, duplicate func(from, to string) (copied string, err error)) {
	original, cold := t.TempDir(), t.TempDir()
	run := func(data string, wantSlices int, wantProblem string, act func(*testing.T, *kgo.Client) error) {
		runTiered(t, data, cold, nil, func(t *testing.T, s *Server, client *kgo.Client) {
			if err := errors.Join(act(t, client), sleep.For(t.Context(), 8*time.Second)); err != nil {
				t.Fatal(err)
			}
			found, _ := filepath.Glob(filepath.Join(cold, "shard-*/*/*"))
			problem := s.broker.Tier().Stats().Problem
			if len(found) != wantSlices || !strings.Contains(problem, wantProblem) {
				t.Fatalf("got %d slices and the problem %q, want %d and %q", len(found), problem, wantSlices, wantProblem)
			}
		})
	}
	run(original, 1, "", func(t *testing.T, client *kgo.Client) error {
		return errors.Join(createTiered(t, client), client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	})
	copied, err := duplicate(original, filepath.Join(t.TempDir(), "other"))
	if err != nil {
		t.Fatal(err)
	}
	run(copied, 1, "stela tier adopt", func(t *testing.T, client *kgo.Client) error {
		_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "t")
		return err
	})
	if err := os.RemoveAll(filepath.Join(cold, "marks")); err != nil {
		t.Fatal(err)
	}
	run(copied, 0, "", func(*testing.T, *kgo.Client) error { return nil })
}

func TestLostAbortMarkerHidesNoCommit(t *testing.T) {
	data, cold := t.TempDir(), t.TempDir()
	runTiered(t, data, cold, []kgo.Opt{kgo.TransactionalID("a")}, func(t *testing.T, _ *Server, client *kgo.Client) {
		err := createTiered(t, client)
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			err = errors.Join(err, client.BeginTransaction(), client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(),
				client.EndTransaction(t.Context(), end), sleep.For(t.Context(), 5*time.Second))
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	found, _ := filepath.Glob(filepath.Join(cold, "shard-*/*/*"))
	if len(found) != 4 || os.Remove(found[1]) != nil {
		t.Fatalf("cannot remove the marker's slice among %v", found)
	}
	bubble.Test(t, func(t *testing.T) {
		if _, err := Recover(RecoverConfig{Data: data, Tier: Tier{Store: blob.Directory(cold)}, Accept: true}); err != nil {
			t.Fatal(err)
		}
	})
	options := []kgo.Opt{kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	runTiered(t, data, cold, options, func(t *testing.T, _ *Server, client *kgo.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		for range 2 { // The second fetch finds all slices in the cache.
			if got := client.PollFetches(ctx).Records(); len(got) != 1 || got[0].Offset != 2 {
				t.Fatalf("got %v, want the record at offset 2", got)
			}
			client.SetOffsets(map[string]map[int32]kgo.EpochOffset{"t": {0: {Epoch: -1}}})
		}
	})
}

func TestTierWithinAnotherIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		outer, config := t.TempDir(), onDisk(nil, network.NewPipes())
		config.Data, config.Tier.Location, config.Fatal = t.TempDir(), filepath.Join(outer, "inner"), nil
		_, err := tier.Claim(ctx, blob.Directory(outer), "other")
		if err = errors.Join(err, open(t, config).Run(ctx)); err == nil || !strings.Contains(err.Error(), "within a cluster's tier") {
			t.Errorf("got %v", err)
		}
	})
}

// The backup may be newer than the flag, so the node has to start all the same.
func TestTierWithinABackupStaysUnused(t *testing.T) {
	outer := t.TempDir()
	if err := blob.Directory(outer).Put(t.Context(), "20000101T000000.000Z-abcdefgh/head", []byte("{}")); err != nil {
		t.Fatal(err)
	}
	runTiered(t, t.TempDir(), filepath.Join(outer, "far", "below"), nil, func(t *testing.T, s *Server, client *kgo.Client) {
		err := errors.Join(createTiered(t, client), sleep.For(t.Context(), 8*time.Second), client.Ping(t.Context()))
		problem, claim := s.broker.Tier().Stats().Problem, s.broker.View().TierID()
		if err != nil || claim != "" || !strings.Contains(problem, `"../../20000101T`) {
			t.Errorf("got the problem %q and the claim %q: %v", problem, claim, err)
		}
	})
}

func TestColdRepeatWithoutAcksLosesNoEvent(t *testing.T) {
	for partition := range int32(2) { // One of them is not the key's.
		for _, outage := range []bool{false, true} {
			for _, converted := range []bool{false, true} {
				t.Run(fmt.Sprint(partition, outage, converted), func(t *testing.T) { testColdRepeat(t, partition, outage, converted) })
			}
		}
	}
}

// storeCold makes records the cold events of a new topic. The index lacks the sources of converted ones.
func storeCold(t *testing.T, client *kgo.Client, converted bool, batches ...[]*kgo.Record) {
	ctx, admin := t.Context(), kadm.NewClient(client)
	_, err := admin.CreateTopic(ctx, 2, 1, map[string]*string{"eventstore.enable": new(fmt.Sprint(!converted))}, "t")
	for _, records := range batches {
		err = errors.Join(err, client.ProduceSync(ctx, records...).FirstErr())
	}
	for _, config := range [][2]string{{"eventstore.enable", "true"}, {"remote.storage.enable", "true"}, {"local.retention.ms", "0"}} {
		altered, failure := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: config[0], Value: &config[1]}}, "t")
		if err = errors.Join(err, failure, sleep.For(ctx, 8*time.Second)); err != nil || altered[0].Err != nil {
			t.Fatal(altered, err)
		}
	}
}

func testColdRepeat(t *testing.T, partition int32, outage, converted bool) {
	data, cold := t.TempDir(), t.TempDir()
	event := func(id string) *kgo.Record { // "A" has the ID of "a", but another source.
		headers := []kgo.RecordHeader{{Key: "ce_id", Value: []byte(strings.ToLower(id))}, {Key: "ce_source", Value: []byte(id)}}
		return &kgo.Record{Topic: "t", Partition: partition, Key: []byte("k"), Value: []byte(id), Headers: headers}
	}
	runTiered(t, data, cold, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
		storeCold(t, client, converted, []*kgo.Record{event("a")})
	})
	found, _ := filepath.Glob(filepath.Join(cold, "shard-*/*/*"))
	if len(found) != 1 {
		t.Fatalf("got the slices %v, want one", found)
	}
	move := func(from, to string) error {
		if !outage {
			return nil
		}
		return os.Rename(from, to)
	}
	options := []kgo.Opt{kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	runTiered(t, data, cold, options, func(t *testing.T, _ *Server, client *kgo.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		batch, want := []*kgo.Record{event("a"), event("b"), event("A"), event("a")}, "abAc"
		if outage { // Nothing tells the repeat from the new event.
			want = "aabAc"
		}
		err := errors.Join(sleep.For(ctx, 3*time.Second), move(found[0], cold+"-away"),
			client.ProduceSync(ctx, batch...).FirstErr(), client.ProduceSync(ctx, event("c"), event("c")).FirstErr(),
			sleep.For(ctx, 3*time.Second), move(cold+"-away", found[0]), sleep.For(ctx, time.Second))
		client.AddConsumeTopics("t")
		got := ""
		for len(got) < len(want) && ctx.Err() == nil {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
		}
		if got != want || err != nil {
			t.Errorf("got the events %q, want %s: %v", got, want, err)
		}
	})
}

func TestLostSliceDropsNoOtherEventWithoutAcks(t *testing.T) {
	for partition := range int32(2) { // The keys belong to the first.
		data, cold := t.TempDir(), t.TempDir()
		events := func(source string, partition int32, from, to int) (all []*kgo.Record) {
			headers := []kgo.RecordHeader{{Key: "ce_id", Value: []byte("1")}, {Key: "ce_source", Value: []byte(source)}}
			for i := 0; len(all) < to; i++ {
				if key := fmt.Append(nil, i); streams.PartitionFor(key, 2) == 0 {
					all = append(all, &kgo.Record{Topic: "t", Partition: partition, Key: key, Headers: headers})
				}
			}
			return all[from:]
		}
		var lost []string
		runTiered(t, data, cold, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
			large := events("a", 0, 0, 100) // The conversion would merge small runs into one slice.
			for _, r := range large {
				r.Value = make([]byte, 30<<10)
				_, _ = rand.Read(r.Value)
			}
			storeCold(t, client, true, large, events("a", 0, 100, 200))
			if lost, _ = filepath.Glob(filepath.Join(cold, "shard-*/*/*")); len(lost) < 2 {
				t.Fatalf("got the slices %v, want several", lost)
			}
		})
		options := []kgo.Opt{kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner())}
		runTiered(t, data, cold, options, func(t *testing.T, _ *Server, client *kgo.Client) {
			ctx := t.Context()
			err := errors.Join(sleep.For(ctx, 3*time.Second), os.Remove(lost[0]),
				client.ProduceSync(ctx, append(events("b", partition, 0, 200), events("a", partition, 100, 200)...)...).FirstErr(), sleep.For(ctx, 8*time.Second))
			ends, listErr := kadm.NewClient(client).ListEndOffsets(ctx, "t")
			if got := ends["t"][0].Offset; got != 400 || err != nil {
				t.Errorf("through partition %d: got %d events, want 400: %v", partition, got, errors.Join(err, listErr))
			}
		})
	}
}

func TestColdTopicRefusesConversion(t *testing.T) {
	runTiered(t, t.TempDir(), t.TempDir(), nil, func(t *testing.T, s *Server, client *kgo.Client) {
		ctx := t.Context()
		err := errors.Join(createTiered(t, client), client.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(), sleep.For(ctx, 8*time.Second))
		if refusal := s.broker.Metadata().ConvertTopic(ctx, "t"); err != nil || !strings.Contains(fmt.Sprint(refusal), "is tiered") {
			t.Errorf("got %v, want a refusal: %v", refusal, err)
		}
	})
}

func TestOutdatedCopyOfTheTierIsDoubted(t *testing.T) {
	data, cold, outdated := t.TempDir(), t.TempDir(), t.TempDir()
	runTiered(t, data, cold, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
		storeCold(t, client, false, []*kgo.Record{{Topic: "t", Key: []byte("k")}})
		if err := errors.Join(os.CopyFS(outdated, os.DirFS(cold)), client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: []byte("k")}).FirstErr()); err != nil {
			t.Fatal(err)
		}
		expectObjects(t, cold, time.Minute, 2)
	})
	for missing, location := range []string{cold, outdated} {
		runTiered(t, data, location, nil, func(t *testing.T, s *Server, _ *kgo.Client) {
			expectObjects(t, location, 5*time.Second, 2-missing)
			if doubt := s.broker.Tier().Doubt(); (doubt != "") != (location == outdated) {
				t.Errorf("with %d missing slices, the doubt is %q", missing, doubt)
			}
		})
	}
}
