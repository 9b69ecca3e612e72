package meta

import (
	"github.com/google/uuid"

	"github.com/stela-db/stela/log/record"
)

// Config holds the limits and defaults of a StateMachine. Fields that are zero get their default.
type Config struct {
	Node               int32 // of this node, for its own settings
	Nodes              int   // of the cluster, as configured, until the registry lists them; default 1
	MaxPartitions      int   // of all topics, default 100,000
	MaxTopicPartitions int   // of one topic, default 10,000
	MaxConfigBytes     int   // names and values of the configs of one resource, default 64 KiB
	MaxRequestTopics   int   // topics in one request, default 10,000
	// BrokerConfigs are the configs that this node was started with, under Kafka's names (see BrokerKeys); others
	// have their default. They may differ between nodes, so they influence only what the metadata leader
	// decides, never how records are replayed.
	BrokerConfigs map[string]string
	// NewTopicID returns an id for a topic. Default: a random UUID.
	NewTopicID func() record.TopicID

	catalog *configCatalog
	// HasTier says that this node was started with a location for tiered topics.
	HasTier bool
}

func (c Config) withDefaults() *Config {
	setCount := func(field *int, value int) {
		if *field <= 0 {
			*field = value
		}
	}
	setCount(&c.Nodes, 1)
	setCount(&c.MaxPartitions, 100_000)
	setCount(&c.MaxTopicPartitions, 10_000)
	setCount(&c.MaxConfigBytes, 64<<10)
	setCount(&c.MaxRequestTopics, 10_000)
	if c.NewTopicID == nil {
		c.NewTopicID = func() record.TopicID { return record.TopicID(uuid.New()) }
	}
	c.catalog = newConfigCatalog()
	return &c
}
