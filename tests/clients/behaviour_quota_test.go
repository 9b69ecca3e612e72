package clients

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestBehaviourOfImpatientProducers has kafka-go's Writer, which is not idempotent and gives a request ten seconds,
// write one record while its quota is exceeded for longer than that. Stela may store no more copies than Kafka.
func TestBehaviourOfImpatientProducers(t *testing.T) {
	c := startComparison(t)
	covers(t, "any client", "a producer without idempotence that times out under a quota stores no more copies than in Kafka "+newestKafka)
	for name, sameWriter := range map[string]bool{"after a neighbour that has left": false, "after its own large record": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onKafka, onStela := runOnBoth(t, c, func(t *testing.T, s *contender) int64 { return copiesUnderQuota(t, s, sameWriter) })
			t.Logf("copies: %d on Kafka, %d on Stela", onKafka, onStela)
			if onStela < 1 || onStela > onKafka {
				t.Error("Stela must store the record, and no more often than Kafka")
			}
		})
	}
}

// copiesUnderQuota exceeds a quota, writes one small record, and returns how often that is stored in the end.
func copiesUnderQuota(t *testing.T, s *contender, sameWriter bool) int64 {
	// The quota allows the large record in 35 seconds, of which a client may have saved up about ten.
	const rate, seconds = 10_000, 35
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	reports, payments := s.newTopic(t, "reports", 1), s.newTopic(t, "payments", 1)
	quota := newQuota(t, s, "producer_byte_rate", rate)
	transport := &kafka.Transport{ClientID: quota.clientID}
	defer transport.CloseIdleConnections()
	writer := &kafka.Writer{Addr: kafka.TCP(s.address), Transport: transport, RequiredAcks: kafka.RequireAll, BatchSize: 1}
	defer writer.Close()
	report := make([]byte, seconds*rate)
	if sameWriter {
		noError(t, writer.WriteMessages(ctx, kafka.Message{Topic: reports, Value: report}))
	} else {
		neighbour := franz(t, append(s.with(kgo.ClientID(quota.clientID)), plainRecords...)...)
		noError(t, neighbour.ProduceSync(ctx, &kgo.Record{Topic: reports, Value: report}).FirstErr())
		neighbour.Close()
	}
	throttleEnds := time.After(seconds * time.Second)
	noError(t, writer.WriteMessages(ctx, kafka.Message{Topic: payments, Value: []byte("pay-1")}))
	if retries := writer.Stats().Retries; sameWriter && retries == 0 {
		t.Error("no request has timed out")
	}
	<-throttleEnds // A request that the writer has given up may be stored until then.
	var copies int64
	await(ctx, t, "the end of the topic is known", func() error {
		ends, err := s.admin.ListEndOffsets(ctx, payments)
		if err != nil {
			return fmt.Errorf("list offsets: %w", err)
		}
		copies = ends[payments][0].Offset
		return ends.Error()
	})
	return copies
}
