package main

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestTrimByTimeKeepsRecordsWithoutTimestamp(t *testing.T) {
	c := testcluster.Embedded(t, 1)
	s := shellAt(t, c)
	s.expect(0, "", "topic create t -p 4 -c retention.ms=-1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	times := map[rune]time.Time{'o': time.Now().AddDate(0, 0, -30), 'n': time.Now(), '-': time.UnixMilli(-1)}
	var records []*kgo.Record
	for partition, ages := range []string{"---", "oo-n", "-o-o" + strings.Repeat("-", 50), "ooon"} {
		for _, age := range ages {
			records = append(records, &kgo.Record{Topic: "t", Partition: int32(partition), Timestamp: times[age]})
		}
	}
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	s.expect(0, "", "topic trim t --before 7d -p 1 --dry-run", "t 1 0 2 2")
	s.expect(0, "", "topic trim t --before 7d --yes", "t 0 0 0 0 t 1 0 2 2 t 2 0 4 4 t 3 0 3 3", "without a timestamp")
	s.expect(0, "", "topic trim t --before end -p 0 --yes", "t 0 0 3 3")
}
