package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// AppendSchemas is Append for the built-in schema registry. It fails with ErrVersionConflict, and stores
// nothing, if the partition has records from the offset end on.
func (b *Broker) AppendSchemas(ctx context.Context, p *Partition, builder *record.Builder, end record.Offset) error {
	_, err := b.appendOnLeader(ctx, p, builder, kinds.CallAppendSchemas, end)
	return err
}

// holdsSchemas reports whether other nodes may ask for the partition's end on behalf of the registry. In both
// cases its topic cannot become an event store.
func (p *Partition) holdsSchemas() bool {
	return p.topic.Name == schemas.Topic && (p.topic.Options.Compact || p.state.shard.broker.View().HasSchemaRegistry())
}

// checkWriter keeps producers out of the registry's topic. A link may still fill it while it is closed.
func (batch *ProduceBatch) checkWriter() error {
	p := batch.Partition
	if batch.ofRegistry || batch.Placement != nil || p.topic.Name != schemas.Topic || !p.state.shard.broker.View().HasSchemaRegistry() {
		return nil
	}
	return fmt.Errorf("%s: %w", meta.WhyRegistryTopic, apierr.ErrPolicyViolation)
}
