package server

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestEmbeddedNodeWarnsOfItsExposure(t *testing.T) {
	for insecure, want := range map[bool]int{false: 1, true: 0} {
		var logged bytes.Buffer
		bubble.Test(t, func(t *testing.T) {
			s, err := New(Config{
				Storage: vfs.NewMem(), Network: network.NewPipes().Host("n1"), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
				Kafka: []Listener{{Bind: "n1:9092"}}, HTTP: "n1:9644", Insecure: insecure, Logger: slog.New(slog.NewTextHandler(&logged, nil)),
			})
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
		})
		if got := strings.Count(logged.String(), `WARN msg="other machines can reach kafka n1:9092, http n1:9644`); got != want {
			t.Errorf("insecure %v: %d warnings in\n%s", insecure, got, &logged)
		}
	}
}
