// Package transfer exports a topic, and imports one from a file or from a restored backup.
//
// An import keeps no state of its own, so running it again resumes it, from any machine. It creates a new
// topic closed, and fills it with placed batches (fill.go). An open topic is compared with the source, and
// gets what is missing (compare.go, writer.go). Either way each batch names the offset at which it expects
// its partition, so two imports at once store nothing twice.
package transfer

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
)

// A Source visits the same records at each call, and returns the description of their topic, or nil if
// it has none. It does so even if a visit fails. A record is valid during its visit.
type Source func(ctx context.Context, visit func(*recordline.Record) error) (*recordline.Topic, error)

// Progress is told how many bytes of a step are done. The total is 0 if it is unknown.
type Progress func(step string, done, total int64)

// File returns the source for JSON Lines, which may be compressed with gzip. With partial, it accepts
// an export that was cut or has lost lines.
func File(file *io.SectionReader, partial bool) Source {
	now := time.Now()
	return func(ctx context.Context, visit func(*recordline.Record) error) (topic *recordline.Topic, _ error) {
		text, err := decompress(io.NewSectionReader(file, 0, file.Size()))
		if err != nil {
			return nil, err
		}
		records, exported := int64(0), int64(-1)
		reader := recordline.Reader{
			Now: now,
			OnTopic: func(t *recordline.Topic) error {
				if topic != nil {
					return errors.New("a second export begins here; import one at a time")
				}
				topic = t
				return nil
			},
			OnEnd: func(count int64) error {
				exported = count
				return nil
			},
		}
		var stopped error // It is not about the line at which it has occurred.
		err = reader.Read(text, func(r *recordline.Record) error {
			records++
			stopped = cmp.Or(ctx.Err(), visit(r))
			return stopped
		})
		switch {
		case stopped != nil || err != nil && !errors.Is(err, recordline.ErrCut):
			return topic, cmp.Or(stopped, err)
		case topic == nil && records == 0:
			return nil, cmp.Or(err, errors.New("the input has no records; check the command that wrote it"))
		case partial:
			return topic, nil
		case err != nil:
		case topic != nil && exported < 0:
			err = fmt.Errorf("the export is cut after %d records", records)
		case exported >= 0 && exported != records:
			err = fmt.Errorf("the export had %d records, and the file has %d", exported, records)
		default:
			return topic, nil
		}
		return nil, command.WithHint(err, "get the whole file, or import what it has with --partial")
	}
}

func decompress(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, 256<<10)
	if magic, _ := buffered.Peek(2); string(magic) != "\x1f\x8b" { // The next read reports an error.
		return buffered, nil
	}
	return gzip.NewReader(buffered)
}
