package routing

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/client"
)

const (
	// blockOffsets is the number of a partition's offsets whose routes share a stream.
	blockOffsets = 1024
	// maxRouteBytes bounds the route of one input, and fullEventBytes ends an event. Their sum is below
	// the default limit of a record.
	maxRouteBytes  = 512 << 10
	fullEventBytes = 64 << 10
)

// Check returns an error if a route is too large to be stored.
func Check(streams []string) error {
	size := 0
	for _, stream := range streams {
		size += len(`\xff`)*len(stream) + len(` ""`)
	}
	if size > maxRouteBytes && len(appendRoute(nil, recordID{}, streams)) > maxRouteBytes {
		return fmt.Errorf("the names of its %d streams exceed %d KiB: drop it, and send smaller events", len(streams), maxRouteBytes>>10)
	}
	return nil
}

// A recordID names a record of a partition. After a loss, other records get the same offsets.
type recordID struct{ offset, epoch, millis int64 }

func idOf(r *client.Record) recordID {
	return recordID{r.Offset, int64(r.LeaderEpoch), r.Time.UnixMilli()}
}

// A block is a stream of routes. Each line of an event is a recordID followed by the quoted streams.
type block struct {
	stream *client.Stream
	number int64
	events int64 // that routes reflects
	routes map[recordID][]string
}

// settle stores the routes that the block lacks, and gives each input the stored one. The expected
// version keeps an input from getting two.
func (b *block) settle(ctx context.Context, inputs []*Input) error {
	if slices.ContainsFunc(inputs, func(in *Input) bool { return in.Failure != nil }) { // No conflict would reveal its route.
		if err := b.read(ctx); err != nil {
			return err
		}
	}
	for {
		var text []byte
		for _, in := range inputs {
			// A corrected function may give a skipped input a stream. It may not give it several, because their
			// owners may have skipped it for only some of them.
			streams, found := b.routes[idOf(in.Record)]
			if found && (len(streams) > 0 || len(in.Streams) != 1 || in.Failure != nil) {
				in.Streams, in.Failure = streams, nil
			} else if in.Failure == nil && len(text) < fullEventBytes {
				text = appendRoute(text, idOf(in.Record), in.Streams)
			}
		}
		if text == nil {
			return nil
		}
		// With this id, the log takes an equal event of another instance for a repetition, which saves a read.
		id := sha256.Sum256(text)
		_, err := b.stream.Append(ctx, client.Expected(b.events-1), client.Event{
			ID: hex.EncodeToString(id[:12]), Type: "routes", Source: eventSource, ContentType: "text/plain", Data: text,
		})
		if conflict, ok := errors.AsType[*client.ConflictError](err); ok {
			err = b.resolve(ctx, conflict)
		} else if err == nil {
			err = b.add(b.events, text)
		}
		if err != nil {
			return err
		}
	}
}

// resolve adds the events that an append had not seen.
func (b *block) resolve(ctx context.Context, conflict *client.ConflictError) error {
	if conflict.Actual < b.events {
		return ErrDeleted
	}
	if err := b.addAll(conflict.Unseen); err != nil || conflict.Actual < b.events {
		return err
	}
	return b.read(ctx)
}

// read adds all newer events. The log may have lost some, so it takes the version from the response.
func (b *block) read(ctx context.Context) error {
	for {
		events, version, err := b.stream.Read(ctx, client.ReadRequest{From: b.events, Limit: blockOffsets})
		if errors.Is(err, client.ErrStreamNotFound) {
			return nil
		}
		if err := errors.Join(err, b.addAll(events)); err != nil {
			return err
		}
		if len(events) == 0 || version < b.events {
			b.events = max(b.events, version+1)
			return nil
		}
	}
}

func (b *block) addAll(events []client.Event) (err error) {
	for i := 0; i < len(events) && err == nil; i++ {
		err = b.add(events[i].Version, events[i].Data)
	}
	return err
}

func (b *block) add(version int64, text []byte) error {
	for line := range strings.Lines(string(text)) {
		id, streams, err := parseRoute(strings.TrimSuffix(line, "\n"))
		if err != nil {
			return fmt.Errorf("a stored route is malformed: %w", err)
		}
		b.routes[id] = streams
	}
	b.events = version + 1
	return nil
}

func appendRoute(text []byte, id recordID, streams []string) []byte {
	text = fmt.Appendf(text, "%d %d %d", id.offset, id.epoch, id.millis)
	for _, stream := range streams {
		text = strconv.AppendQuote(append(text, ' '), stream)
	}
	return append(text, '\n')
}

func parseRoute(line string) (id recordID, streams []string, err error) {
	var field string
	for _, number := range [...]*int64{&id.offset, &id.epoch, &id.millis} {
		field, line, _ = strings.Cut(line, " ")
		if *number, err = strconv.ParseInt(field, 10, 64); err != nil {
			return id, nil, err
		}
	}
	for line != "" {
		if field, err = strconv.QuotedPrefix(line); err != nil {
			return id, nil, err
		}
		stream, _ := strconv.Unquote(field) // QuotedPrefix has checked it.
		streams, line = append(streams, stream), strings.TrimPrefix(line[len(field):], " ")
	}
	return id, streams, nil
}
