package clustertest

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/testcluster"
)

func TestProducerLeavesANodeThatIsCutOff(t *testing.T) {
	for _, id := range []string{"kgo", "stela"} {
		t.Run(id, func(t *testing.T) { testCutOff(t, id) })
	}
}

func testCutOff(t *testing.T, clientID string) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3)
		produce := func() error {
			producer, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.Dialer(c.ClientConfig().Dial), kgo.ClientID(clientID), kgo.AllowAutoTopicCreation())
			if err != nil {
				return err
			}
			defer producer.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return errors.Join(producer.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(), sleep.For(ctx, time.Second))
		}
		before := produce()
		c.Isolate(1)
		if err := errors.Join(before, sleep.For(t.Context(), 10*time.Second), produce()); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLastNodeKeepsItsConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3)
		c.Stop(2)
		c.Stop(3)
		var dials atomic.Int32
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.DisableClientMetrics(), kgo.Dialer(func(ctx context.Context, kind, address string) (net.Conn, error) {
			dials.Add(1)
			return c.ClientConfig().Dial(ctx, kind, address)
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		for range 20 {
			_, failure := client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
			err = errors.Join(err, failure, sleep.For(t.Context(), time.Second))
		}
		if err != nil || dials.Load() != 1 {
			t.Errorf("got %d connections, want 1: %v", dials.Load(), err)
		}
	})
}
