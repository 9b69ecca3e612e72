package postgres

import (
	"context"
	"crypto/sha256"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

// Fold implements external.Store. It finds a rejected event by halving the transaction, so that
// the usual case needs no savepoints. It also halves a transaction that may have met a timeout.
func (s *store) Fold(ctx context.Context, from client.Offsets, events []external.Event) (at external.Checkpoint, err error) {
	for size, limit := len(events), len(events); len(events) > 0; {
		size = min(size, limit, len(events))
		at, err = s.write(ctx, from, func(tx pgx.Tx, at *external.Checkpoint) error { return s.fold(ctx, tx, at, events[:size]) })
		switch rejected := errors.As(err, new(rejection)); {
		case err == nil:
			from, events, size = at.Folded, events[size:], 2*size
		case errors.Is(err, errInterrupted) && size > 1:
			limit = size / 2
		case rejected && size > 1:
			size /= 2
		case rejected && events[0].Reason == "":
			events[0].Reason = err.Error()
		default:
			return at, err
		}
	}
	return at, nil
}

// A stream is what a transaction knows about one stream of its events.
type stream struct {
	id     pgtype.UUID
	added  int64 // its events in this transaction
	next   int64 // the version of the next of them
	parked int64
	erased bool
}

// streamID is a hash, because keys may be too long for an index and must not outlive an erasure.
func streamID(s state.Stream) pgtype.UUID {
	sum := sha256.Sum256([]byte(s.Topic + "/" + s.Key))
	return pgtype.UUID{Bytes: [16]byte(sum[:]), Valid: true}
}

func (s *store) fold(ctx context.Context, tx pgx.Tx, at *external.Checkpoint, events []external.Event) error {
	streams := make(map[pgtype.UUID]*stream, len(events))
	streamOf := make([]*stream, len(events)) // nil for an event that another instance has folded
	for i := range events {
		e := &events[i]
		if e.Record.Offset < at.Folded.Offset(e.Record.Topic, e.Record.Partition) {
			continue
		}
		at.Folded.Set(e.Record.Topic, e.Record.Partition, e.Record.Offset+1)
		id := streamID(e.Stream)
		if streamOf[i] = streams[id]; streamOf[i] == nil {
			streamOf[i] = &stream{id: id, next: -1}
		}
		if e.Counts {
			streams[id] = streamOf[i]
			streamOf[i].added++
		}
	}
	if err := advanceStreams(ctx, tx, streams, at.Parked > 0); err != nil {
		return err
	}
	return runBatch(ctx, tx, func(b *Batch) {
		for i, stream := range streamOf {
			if stream != nil {
				s.foldOne(b, at, stream, &events[i])
			}
		}
	})
}

// advanceStreams counts the streams' new events, and reads what is stored about the streams.
func advanceStreams(ctx context.Context, tx pgx.Tx, streams map[pgtype.UUID]*stream, anyParked bool) error {
	if len(streams) == 0 {
		return nil
	}
	ids, added := make([]pgtype.UUID, 0, len(streams)), make([]int64, 0, len(streams))
	for id, s := range streams {
		ids, added = append(ids, id), append(added, s.added)
		s.next = 0
	}
	var id pgtype.UUID
	var count int64
	var erased bool
	rows, _ := tx.Query(ctx, `select * from stela_advance($1, $2)`, ids, added)
	_, err := pgx.ForEachRow(rows, []any{&id, &count, &erased}, func() error {
		s := streams[id]
		s.next, s.erased = count-s.added, erased
		return nil
	})
	if err == nil {
		err = insertStreams(ctx, tx, streams)
	}
	if err != nil || !anyParked {
		return err
	}
	rows, _ = tx.Query(ctx, `select stream, count(*) from stela_parked where stream = any($1) group by stream`, ids)
	_, err = pgx.ForEachRow(rows, []any{&id, &count}, func() error {
		streams[id].parked = count
		return nil
	})
	return err
}

// insertStreams adds the streams without earlier events. The checkpoint's lock keeps other writers
// out, so this needs no upsert, which would lock each row before its update.
func insertStreams(ctx context.Context, tx pgx.Tx, streams map[pgtype.UUID]*stream) (err error) {
	var rows [][]any
	for id, s := range streams {
		if s.next == 0 {
			rows = append(rows, []any{id, s.added})
		}
	}
	if len(rows) > 0 {
		_, err = tx.CopyFrom(ctx, pgx.Identifier{"stela_streams"}, []string{"id", "events"}, pgx.CopyFromRows(rows))
	}
	return err
}

func (s *store) foldOne(b *Batch, at *external.Checkpoint, stream *stream, e *external.Event) {
	version := stream.next
	stream.next++
	if e.Dropped {
		at.Dropped = append(at.Dropped, state.RecordPosition{Topic: e.Record.Topic, Partition: e.Record.Partition, Offset: e.Record.Offset})
	}
	if stream.erased {
		return
	}
	if e.Erases {
		b.Exec(`update stela_streams set erased = true where id = $1`, stream.id)
		b.Exec(`delete from stela_parked where stream = $1`, stream.id)
		at.Parked -= stream.parked
		stream.parked, stream.erased = 0, true
	}
	if e.Reason == "" && (stream.parked == 0 || e.Project == nil) {
		b.project(e, version)
		return
	}
	reason := e.Reason
	if stream.parked > 0 {
		reason = ""
	}
	stream.parked++
	at.Parked++
	b.Exec(`insert into stela_parked (stream, record) values ($1, $2)`, stream.id, &parked{Parked: s.Park(e.Record, version, reason)})
}
