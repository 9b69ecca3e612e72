package transfer

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/internal/recordline"
)

// Export writes the committed records that a topic has now, and returns their number. It waits for the
// outcome of open transactions, or with noWait ends before them.
func (c *Cluster) Export(ctx context.Context, name string, noWait bool, w io.Writer) (records int64, err error) {
	topic, err := c.describe(ctx, name)
	if err != nil {
		return 0, err
	}
	ends, err := c.exportEnds(ctx, name, noWait)
	if err != nil {
		return 0, err
	}
	out, line, written := bufio.NewWriterSize(w, 256<<10), []byte(nil), int64(0)
	write := func(text []byte) error {
		line, written = text[:0], written+int64(len(text))
		c.Progress("exporting "+name, written, 0)
		_, err := out.Write(append(commandline.AppendEscapedJSON(out.AvailableBuffer(), text), '\n'))
		return err
	}
	if err := write(topic.Append(line)); err != nil {
		return 0, err
	}
	isEventStore, partition := topic.effective.isEventStore(), int32(0)
	streams := map[string]*exportedStream{} // of the present partition
	err = c.read(ctx, name, ends, func(r *recordline.Record) error {
		if records++; isEventStore && r.Key != nil {
			if r.Partition != partition {
				partition = r.Partition
				clear(streams)
			}
			if streams[string(r.Key)] == nil {
				streams[string(r.Key)] = &exportedStream{}
			}
			if err := c.addEvent(ctx, name, streams[string(r.Key)], r); err != nil {
				return err
			}
		}
		return write(r.Append(line))
	})
	if err == nil {
		_, err = c.partitionsOf(ctx, topic)
	}
	if err != nil {
		return 0, err
	}
	return records, cmp.Or(write(recordline.AppendEnd(line, records)), out.Flush())
}

func (c *Cluster) exportEnds(ctx context.Context, topic string, noWait bool) (client.Offsets, error) {
	ends, err := c.Library.EndOffsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	switch stable, err := c.Library.StableOffsets(ctx, topic); {
	case err != nil || stable.Includes(ends):
		return ends, err
	case noWait:
		c.Note("the export ends before an open transaction, at the offsets %s instead of %s", stable, ends)
		return stable, nil
	}
	c.Note("the export waits for the outcome of an open transaction; --no-wait would end before it")
	return ends, nil
}

// An exportedStream is what an export knows about a stream.
type exportedStream struct {
	events        int64 // that were exported
	asked         bool  // start and erased are valid
	start, erased int64
}

// addEvent counts the next event of a stream, and sets its effect.
func (c *Cluster) addEvent(ctx context.Context, topic string, s *exportedStream, r *recordline.Record) error {
	if s.events++; !r.MayTruncate() {
		return nil
	}
	if !s.asked {
		ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
		defer cancel()
		stream, erasure := c.Library.Stream(topic, string(r.Key)), client.Erasure{}
		start, err := stream.Start(ctx)
		if err == nil && start > 0 {
			erasure, err = stream.Erasure(ctx)
		}
		if err != nil && !errors.Is(err, client.ErrNoErasure) {
			return command.WithHint(err, "truncated streams need the HTTP API; check --http")
		}
		s.asked, s.start, s.erased = true, start, erasure.Before
	}
	r.SetEffect(s.events-1, s.start, s.erased)
	return nil
}
