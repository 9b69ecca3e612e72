package broker

import (
	"cmp"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/tier"
)

// Settings are the broker's own limits and defaults. The zero value is usable: each field then has its default.
type Settings struct {
	// AutoCreate creates topics when clients first name them.
	AutoCreate bool
	// MaxInFlightBytes bounds what one shard may hold of batches that are not committed yet. Default 32 MiB.
	MaxInFlightBytes int64
	// MaxEntryBytes is how large an entry may grow before the next is begun; one batch may exceed it. Default 511 KiB, so
	// that entry and frame fit into 512 KiB.
	MaxEntryBytes int
	// MaxBatchBytes bounds a batch, whatever max.message.bytes says: an entry must fit into a segment of every node's
	// log. Default and largest: meta.MaxMessageBytes.
	MaxBatchBytes int
	// MaxDecompressedBytes bounds what one batch may hold when decompressed; at most twice as many batches as there are
	// processors are decompressed at a time. Default 64 MiB.
	MaxDecompressedBytes int
	// ProducerExpiry is how long an idempotent producer may be idle before it is forgotten. Default 24 h.
	ProducerExpiry time.Duration
	// MaxTransactionTimeout is the longest timeout that a transactional producer may choose. Default 15 min.
	MaxTransactionTimeout time.Duration
	// TransactionalIDExpiry is how long a transactional id is kept after its last transaction has ended. Default 7 d.
	TransactionalIDExpiry time.Duration
	// RetentionInterval is how often retention looks for what is too old or too much. Default 1 min.
	RetentionInterval time.Duration
	// ScrubBytesPerSecond is how much of the log is read each second to find damage and repair it. Default 0: nothing.
	ScrubBytesPerSecond int64
	// CompactionInterval is the longest time between two searches for topics to compact. Default 15 s.
	CompactionInterval time.Duration
	// RelocationDistance is how many of the newest segments keep their live records although they are mostly dead. Default 8.
	RelocationDistance int64
	// MaxCatchUpBytes is how much of what retention and deletion would remove stays for nodes that are catching up. Beyond
	// that it is removed, and they continue with a newer snapshot. Default 4 GiB; negative for nothing.
	MaxCatchUpBytes int64
	// BrokerConfigs are broker configs that this node was started with, under Kafka's names, see meta.Config.BrokerConfigs.
	BrokerConfigs map[string]string
	// HeldLevel is the highest feature level to which this node agrees. Default: the newest.
	HeldLevel uint32
	// Tier says where tiered topics keep their old records.
	Tier tier.Settings
}

// featureLevel returns the newest feature level that this node knows and agrees to.
func (s Settings) featureLevel() uint32 { return cmp.Or(s.HeldLevel, meta.NewestLevel) }

func (s Settings) withDefaults() Settings {
	if s.MaxInFlightBytes <= 0 {
		s.MaxInFlightBytes = 32 << 20
	}
	if s.MaxEntryBytes <= 0 {
		s.MaxEntryBytes = 511 << 10
	}
	if s.MaxBatchBytes <= 0 || s.MaxBatchBytes > meta.MaxMessageBytes {
		s.MaxBatchBytes = meta.MaxMessageBytes
	}
	if s.MaxDecompressedBytes <= 0 {
		s.MaxDecompressedBytes = 64 << 20
	}
	if s.ProducerExpiry <= 0 {
		s.ProducerExpiry = 24 * time.Hour
	}
	if s.MaxTransactionTimeout <= 0 {
		s.MaxTransactionTimeout = 15 * time.Minute
	}
	if s.TransactionalIDExpiry <= 0 {
		s.TransactionalIDExpiry = 7 * 24 * time.Hour
	}
	if s.RetentionInterval <= 0 {
		s.RetentionInterval = time.Minute
	}
	if s.CompactionInterval <= 0 {
		s.CompactionInterval = 15 * time.Second
	}
	if s.RelocationDistance <= 0 {
		s.RelocationDistance = cleaner.DefaultRelocationDistance
	}
	if s.MaxCatchUpBytes == 0 {
		s.MaxCatchUpBytes = 4 << 30
	}
	return s
}
