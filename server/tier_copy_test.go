package server

import (
	"context"
	"errors"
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
)

func TestCopyKeepsSlicesOfStoppedOriginal(t *testing.T) {
	original, copied, cold := t.TempDir(), t.TempDir(), t.TempDir()
	run := func(data string, wantSlices int, wantProblem string, act func(*testing.T, *kgo.Client) error) {
		bubble.Test(t, func(t *testing.T) {
			pipes := network.NewPipes()
			config := onDisk(nil, pipes) // The disk is the operating system's.
			config.Data, config.Tier = data, Tier{Store: blob.Directory(cold), SliceBytes: 1, MarkInterval: time.Second}
			config.Kafka[0].Bind = "n1:9092"
			s := open(t, config)
			defer closeNode(t, s)
			dial := func(ctx context.Context, _, address string) (net.Conn, error) {
				return pipes.Host("client").Dial(ctx, address)
			}
			client, err := kgo.NewClient(kgo.SeedBrokers("n1:9092"), kgo.Dialer(dial))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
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
		configs := map[string]*string{"remote.storage.enable": kadm.StringPtr("true"), "local.retention.ms": kadm.StringPtr("0")}
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, configs, "t")
		return errors.Join(err, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	})
	if err := os.CopyFS(copied, os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	run(copied, 1, "copied-data-directory", func(t *testing.T, client *kgo.Client) error {
		_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "t")
		return err
	})
	if err := os.RemoveAll(filepath.Join(cold, "marks")); err != nil {
		t.Fatal(err)
	}
	run(copied, 0, "", func(*testing.T, *kgo.Client) error { return nil })
}
