package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// Divide makes each instance hold only the partitions that it owns or is the standby of, so that more instances
// mean less work and disk for each. Any instance still takes any command and read: it replays a stream that it does not
// hold from the log. Code of your own must use Service.ReadStream, since no instance has all streams.
func (c *Entity[S]) Divide() { c.divided = true }

// IsDivided reports whether the definition is that of an entity with Divide.
func (d *Definition) IsDivided() bool { return d.divided }

// errDivided also comes from a single instance, so that the mistake shows before the service is scaled.
var errDivided = errors.New("no instance of a divided entity has all streams: use ReadStream, or a read model")

// ReadStream is Read for a visit that looks only at one stream of an entity. It works on every instance
// of a divided entity, for which Read, Await and Lookup fail. There, a visit that reads another stream fails too.
func (s *Service) ReadStream(ctx context.Context, stream string, visit func(tx *state.Tx) error) error {
	return s.readStream(ctx, stream, nil, visit)
}

// readStream calls visit once the stream's state has reached target.
func (s *Service) readStream(ctx context.Context, stream string, target client.Offsets, visit func(tx *state.Tx) error) error {
	current, err := s.awaitSession(ctx)
	if err != nil {
		return err
	}
	view, err := current.writer.open(ctx, stream, true)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	defer view.close()
	if err := view.awaitOffsets(ctx, target); err != nil {
		return err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.session != current { // Its database is closed.
		return ErrNotReady
	}
	tx := view.state().database.Begin()
	defer tx.Discard()
	if current.core.definition.divided {
		tx.Restrict(onlyStream(stream))
	}
	err = visit(tx)
	return cmp.Or(tx.Err(), err) // To visit, a failed read looks like a missing row.
}

// onlyStream refuses the rows of other streams. Whether they are found would depend on the instance.
func onlyStream(stream string) func(table string, key []string) error {
	return func(table string, key []string) error {
		other, err := streamOfRow(table, key)
		if err == nil && other != stream {
			return fmt.Errorf("the visit of ReadStream for %q also reads %q: a divided entity needs one call for each stream", stream, other)
		}
		return err
	}
}

// Scratch returns an empty core in memory, into which the records of one stream can be folded. It then decides
// as this one would with the stream's partition. It is for one goroutine at a time.
func (c *Core) Scratch() *Core {
	return &Core{
		definition: c.definition, database: state.NewScratch(), decoders: c.decoders,
		names: c.names, tags: c.tags, topicTags: c.topicTags, ledger: c.ledger, timers: c.timers, hasEnded: c.hasEnded,
	}
}

// RemovePartitions deletes all that an entity has folded from some partitions of its topic, which has total of
// them. The caller must not fold those meanwhile.
func (c *Core) RemovePartitions(ctx context.Context, partitions []int32, total int32) error {
	c.removalMu.Lock()
	defer c.removalMu.Unlock()
	if err := c.database.Remove(ctx, state.Removal{Partitions: partitions, Of: total, StreamOf: streamOfRow}); err != nil {
		return err
	}
	c.foldMu.Lock()
	defer c.foldMu.Unlock()
	tx := c.database.Begin()
	c.lot.SetEvents(tx.CountParked(state.ParkedEvents))
	tx.SetParkedOffsets() // After a crash before this, a state with parked events is folded again.
	return errors.Join(tx.Commit(), c.database.Sync())
}

// streamOfRow returns the stream that a row of an entity belongs to.
func streamOfRow(table string, key []string) (string, error) {
	switch {
	case len(key) == 0:
	case table == "entity", table == commandResults.Name(), strings.HasPrefix(table, rowsTable[struct{}]("").Name()):
		return key[0], nil
	case table == versions.Name(), table == erasedStreams.Name(), outbox.IsIndex(table):
		return key[len(key)-1], nil
	}
	return "", fmt.Errorf("table %q belongs to no stream, so the entity cannot be divided", table)
}
