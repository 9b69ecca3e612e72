package transfer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/recordline"
)

// The event has not been rewritten yet, and its writer's clock is ahead of the one that dates the marker.
func TestPendingErasureCoversEventsDatedAfterIt(t *testing.T) {
	const stream = `{"key":"k","value":"secret","partition":0,"offset":0,"timestamp":9}
{"key":"k","value":"{\"before\":1,\"erase\":%t}","partition":0,"offset":1,"timestamp":5,"headers":[` +
		`{"name":"ce_type","value":"stela.stream.truncated"},{"name":"ce_source","value":"/stela"},{"name":"ce_id","value":"1"}]}`
	for _, erases := range []bool{true, false} {
		j, earlier := job{erased: recordline.ErasedTimes{}}, earlierEvents{recordline.ErasedTimes{}, map[string]int64{}}
		j.erasedAt = recordline.ErasedInstants{}
		tails := map[string]streamTail{}
		if err := new(recordline.Reader).Read(strings.NewReader(fmt.Sprintf(stream, erases)), func(r *recordline.Record) error {
			j.noteErasure(r, earlier)
			j.noteErasedInstants(r, tails)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if got := j.erasedAt.Covers(&recordline.Record{Key: []byte("k"), Timestamp: 9}); got != erases {
			t.Errorf("a marker with erase=%t covers the instant of its event: %t", erases, got)
		}
		for timestamp, want := range map[int64]bool{8: erases, 9: erases, 10: false} {
			if got := j.erased.Covers(&recordline.Record{Key: []byte("k"), Timestamp: timestamp}); got != want {
				t.Errorf("a marker with erase=%t covers a copy dated %d: %t, want %t", erases, timestamp, got, want)
			}
		}
	}
}
