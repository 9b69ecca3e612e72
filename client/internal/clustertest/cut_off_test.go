package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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
