package broker

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// recompress compresses a batch as the topic's compression.type says. Its streams may be nil. Like all that the leader does
// before the sequencer, this is decided once: replicas store the bytes that the leader made.
func (batch *ProduceBatch) recompress(inStreams *streams.Batch) error {
	b := batch.Partition.state.shard.broker
	if inStreams != nil && inStreams.Misplaced != nil {
		return nil // the repartitioner makes other batches of it
	}
	if inStreams != nil {
		inStreams.CloneKeys() // those of an uncompressed batch are in its frame
	}
	b.decompressor.semaphore <- struct{}{}
	compressed, err := b.decompressor.codecs.Recompress(batch.Batch, batch.Partition.topic.Options.Compression, b.decompressor.limit)
	<-b.decompressor.semaphore
	switch limit := batch.Partition.MaxBatchBytes(); {
	case errors.Is(err, record.ErrTooLarge):
		return fmt.Errorf("%w: %w", err, apierr.ErrMessageTooLarge)
	case err != nil:
		return fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)
	case len(compressed) > limit: // as in Kafka, which checks the size before and after
		return fmt.Errorf("batch of %d bytes when stored as compression.type says, limit %d: %w", len(compressed), limit, apierr.ErrMessageTooLarge)
	}
	f := b.config.Pool.Get(len(compressed))
	copy(f.Bytes(), compressed)
	batch.Frame.Release()
	batch.Frame, batch.Batch = f, record.Batch(f.Bytes())
	return nil
}
