package broker

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// FuzzCommands feeds the parsers of the commands and rows that belong to producers and streams.
func FuzzCommands(f *testing.F) {
	key, batch := producers.Key{Partition: 1, ID: 2}, producers.Batch{First: 4, Last: 5, Base: 6}
	f.Add(producers.AppendSequence(nil, key, 3, batch)[record.CommandHeaderBytes:])
	f.Add(producers.AppendExpire(nil, key, 3)[record.CommandHeaderBytes:])
	f.Add(streams.AppendVersion(streams.AppendVersionsHeader(nil, 1, 2), []byte("key"), 3, 4, streams.EventID{5}))
	p := producers.State{}
	p.Push(1, batch)
	f.Add(p.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		corrupt := func(err error) {
			if err != nil && !errors.Is(err, record.ErrCorrupt) {
				t.Errorf("error %v", err)
			}
		}
		_, _, _, err := producers.ParseSequence(b)
		corrupt(err)
		_, _, err = producers.ParseExpire(b)
		corrupt(err)
		if p, err := producers.ParseState(b); err == nil {
			if again, err := producers.ParseState(p.Append(nil)); err != nil || again != p {
				t.Errorf("%+v came back as %+v, %v", p, again, err)
			}
		}
		bytes := 0
		corrupt(streams.VisitVersions(b, func(_ record.Partition, key []byte, _ int64, _ record.Offset, _ streams.EventID) error {
			bytes += len(key) + len(streams.EventID{})
			return nil
		}))
		if bytes > len(b) {
			t.Errorf("versions of %d bytes out of %d", bytes, len(b))
		}
	})
}
