package httpapi

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

func TestAPlainRecordGetsItsAttributesFromItsPlace(t *testing.T) {
	const endOf9999 = 253402300799999
	timestamps := rapid.OneOf(rapid.Int64(), rapid.Int64Range(-1, endOf9999), rapid.Int64Range(endOf9999, endOf9999+1))
	rapid.Check(t, func(t *rapid.T) {
		e := broker.StreamEvent{
			Partition: rapid.Int32Min(0).Draw(t, "partition"), Offset: record.Offset(rapid.Int64Min(0).Draw(t, "offset")),
			Version: rapid.Int64Min(0).Draw(t, "version"), Timestamp: timestamps.Draw(t, "timestamp"),
		}
		want := fmt.Sprintf(`{"specversion":"1.0","id":"t/%d/%d","type":"record","source":"/topics/t"`, e.Partition, e.Offset)
		if text, ok := cloudevents.FormatTime(time.UnixMilli(e.Timestamp).UTC()); ok {
			want += fmt.Sprintf(`,"time":%q`, text)
		}
		want += fmt.Sprintf(`,"sequence":"%d","offset":"%d"}`, e.Version, e.Offset)
		if got := appendEvent(nil, "t", &e); string(got) != want {
			t.Fatalf("got %s\nwant %s", got, want)
		}
	})
}
