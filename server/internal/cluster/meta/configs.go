package meta

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/log/record"
)

// TopicOptions are a topic's effective values of the configs that the broker uses.
type TopicOptions struct {
	RetentionMs       int64 // -1: no limit
	RetentionBytes    int64 // of one partition; -1: no limit
	MaxMessageBytes   int32
	MaxRecordBytes    int32 // of a record that was compressed
	TimestampBeforeMs int64 // how far a record's time may lie before the broker's
	TimestampAfterMs  int64 // how far a record's time may lie after the broker's
	LogAppendTime     bool  // the broker sets records' times
	Recompress        bool  // batches that came with another codec are stored with Compression
	Compression       record.Compression
	Compact           bool
	Delete            bool
	EventStore        bool
	Tags              bool // the types and tags of events are indexed
	Closed            bool // only placed batches are accepted
	Importing         bool // It is closed for an import or a restore, so its queues wait.
	TakesDeadLetters  bool
	Delays            bool // a queue of the topic obeys the header deliver-at
	DelaysExpire      bool // such a queue does not hold back retention
	Held              bool // a queue of the topic holds back retention and compaction

	MinInsyncReplicas int  // writes need that many replicas; 0: a majority, which is enough for the topic's value
	MinInsyncEnforced bool // else the value is older than its meaning, and only a majority is needed

	Tiered     bool
	Uploads    bool  // further records move to the tier
	LocalMs    int64 // negative: no limit
	LocalBytes int64 // of one partition; negative: no limit

	// of compacted topics
	DeleteRetentionMs  int64   // how long tombstones stay
	MinCompactionLagMs int64   // how long a record stays in any case
	MaxCompactionLagMs int64   // after which a record is compacted whatever the dirty ratio
	MinDirtyRatio      float64 // part of the bytes that must be new
	SegmentMs          int64   // after which records in the newest segment can be compacted
	SegmentBytes       int64   // of a partition in the newest segment, beyond which its records can be compacted
}

func (v *View) options(t *Topic) TopicOptions {
	configs := t.EffectiveConfigs()
	value := func(name string) string {
		key := findKey(v.config.catalog.topic, name)
		value, _ := v.topicValue(key, configs)
		if key.Check(value) != nil {
			return key.Default // Only configs that the node was started with can be invalid here.
		}
		return strings.TrimSpace(value)
	}
	long := func(name string) int64 { return parseLong(value(name), 0) }
	policies := parseList(value(KeyCleanupPolicy))
	eventStore, _ := parseBool(value(KeyEventStore))
	minInsync, enforced := v.minInsyncReplicas(t)
	options := TopicOptions{
		RetentionMs:       long(KeyRetentionMs),
		RetentionBytes:    long(KeyRetentionBytes),
		MaxMessageBytes:   int32(long(KeyMaxMessageBytes)),
		MaxRecordBytes:    int32(long(keyMaxRecordBytes)),
		TimestampBeforeMs: long(KeyTimestampBefore),
		TimestampAfterMs:  long(KeyTimestampAfter),
		LogAppendTime:     value(KeyTimestampType) == logTimestampAppend,
		Recompress:        value(KeyCompressionType) != "producer",
		Compression:       compressionOf(value),
		Compact:           slices.Contains(policies, policyCompact) && !isTiered(configs), // The brokers' default may have changed.
		Delete:            slices.Contains(policies, policyDelete),
		EventStore:        eventStore,
		Tags:              hasTags(configs),
		TakesDeadLetters:  strings.EqualFold(value(KeyTakesDeadLetters), "true"),
		Delays:            v.hasQueue(t.ID, delays),
		DelaysExpire:      v.hasQueue(t.ID, delaysExpire),
		Held:              v.hasQueue(t.ID, holds),
		MinInsyncReplicas: minInsync,
		MinInsyncEnforced: enforced,

		Tiered:     isTiered(configs),
		Uploads:    isTiered(configs) && !isCopyDisabled(configs),
		LocalMs:    long(KeyLocalMs),
		LocalBytes: long(KeyLocalBytes),

		DeleteRetentionMs:  long(keyDeleteRetention),
		MinCompactionLagMs: long(keyMinCompactionLag),
		MaxCompactionLagMs: long(keyMaxCompactionLag),
		MinDirtyRatio:      parseFraction(value(keyMinDirtyRatio)),
		SegmentMs:          long(keySegmentMs),
		SegmentBytes:       long(keySegmentBytes),
	}
	if isClosed(configs) {
		options.close(configs[KeyCopySource])
	}
	return options
}

// OptionsAfter returns the options that a topic would have after a valid change of its configs, in which
// nil removes a config.
func (v *View) OptionsAfter(t *Topic, changes map[string]*string) TopicOptions {
	changed := *t
	changed.Configs = map[string]string{}
	maps.Copy(changed.Configs, t.Configs)
	for name, value := range changes {
		if delete(changed.Configs, name); value != nil {
			changed.Configs[name] = *value
		}
	}
	return v.options(&changed)
}

// compressionOf returns the codec and the level that the value of compression.type names.
func compressionOf(value func(name string) string) record.Compression {
	switch value(KeyCompressionType) {
	case "gzip":
		return record.Compression{Codec: record.CodecGzip, Level: int(parseLong(value(keyGzipLevel), 0))}
	case "snappy":
		return record.Compression{Codec: record.CodecSnappy}
	case "lz4":
		return record.Compression{Codec: record.CodecLZ4, Level: int(parseLong(value(keyLZ4Level), 0))}
	case "zstd":
		return record.Compression{Codec: record.CodecZstd, Level: int(parseLong(value(keyZstdLevel), 0))}
	default: // uncompressed, or producer
		return record.Compression{}
	}
}

// A configSource is one of the places where a broker config can be set.
type configSource struct {
	source  ConfigSource
	configs map[string]string
}

// configSources returns the sources of broker configs in order of precedence.
func (v *View) configSources() [3]configSource {
	return [3]configSource{
		{SourceDynamicBroker, v.settings[v.config.Node]},
		{SourceDynamicCluster, v.settings[allNodes]},
		{SourceStaticBroker, v.config.BrokerConfigs},
	}
}

// topicValue returns the effective value for a topic with these configs, and its source.
func (v *View) topicValue(key *ConfigKey, configs map[string]string) (string, ConfigSource) {
	if value, ok := configs[key.Name]; ok {
		return value, SourceTopic
	}
	if value, ok := deadLetterDefaults[key.Name]; ok && takesDeadLetters(configs) {
		return value, SourceDefault
	}
	for _, level := range v.configSources() {
		for _, s := range key.synonyms {
			if value, ok := level.configs[s.name]; ok {
				return s.convert(value), level.source
			}
		}
	}
	if key.fallback != "" {
		if value, source := v.topicValue(findKey(v.config.catalog.topic, key.fallback), configs); source != SourceDefault {
			return value, source
		}
	}
	return key.Default, SourceDefault
}

// convert converts a broker config's value to the unit of the topic config. Every negative value means no limit.
func (s synonym) convert(value string) string {
	if s.unit == 1 {
		return value
	}
	n := parseLong(value, -1)
	if n < 0 {
		return "-1"
	}
	return strconv.FormatInt(n*s.unit, 10)
}

// topicSynonyms returns all values that are set for a topic config, and its default, in order of precedence.
func (v *View) topicSynonyms(key *ConfigKey, configs map[string]string) []ConfigSynonym {
	var list []ConfigSynonym
	if value, ok := configs[key.Name]; ok {
		list = append(list, ConfigSynonym{Name: key.Name, Value: &value, Source: SourceTopic})
	}
	if value, ok := deadLetterDefaults[key.Name]; ok && takesDeadLetters(configs) {
		return append(list, ConfigSynonym{Name: key.Name, Value: &value, Source: SourceDefault})
	}
	if len(key.synonyms) == 0 {
		return append(list, ConfigSynonym{Name: key.Name, Value: &key.Default, Source: SourceDefault})
	}
	return append(list, v.brokerSynonyms(synonymNames(key))...)
}

func synonymNames(key *ConfigKey) []string {
	names := make([]string, len(key.synonyms))
	for i, s := range key.synonyms {
		names[i] = s.name
	}
	return names
}

// brokerSynonyms returns all values that are set for the broker configs of these names, and their defaults, in order of
// precedence.
func (v *View) brokerSynonyms(names []string) []ConfigSynonym {
	var list []ConfigSynonym
	for _, level := range v.configSources() {
		for _, name := range names {
			if value, ok := level.configs[name]; ok {
				list = append(list, ConfigSynonym{Name: name, Value: &value, Source: level.source})
			}
		}
	}
	for _, name := range names {
		if key := findKey(v.config.catalog.broker, name); key != nil && !key.Null {
			list = append(list, ConfigSynonym{Name: name, Value: &key.Default, Source: SourceDefault})
		}
	}
	return list
}

// DescribeTopic returns the configs of a topic that have these names, or all without names, sorted by name.
func (v *View) DescribeTopic(topic *Topic, names ...string) []ConfigEntry {
	entries := v.DescribeConfigs(topic.Configs, names...)
	for i := range entries {
		if e := &entries[i]; e.Name == KeyRetentionMs && e.Source == SourceTopic {
			e.addNoEffect(v.retentionCaveat(topic))
		}
	}
	return entries
}

// DescribeConfigs is DescribeTopic for a topic with the given stored configs.
func (v *View) DescribeConfigs(stored map[string]string, names ...string) []ConfigEntry {
	keys := selectKeys(v.config.catalog.topic, names)
	configs, inherited := effectiveConfigs(stored), inheritedBy(stored)
	entries := make([]ConfigEntry, len(keys))
	for i, key := range keys {
		value, source := v.topicValue(key, configs)
		entries[i] = key.describe(&value, source)
		// MirrorMaker copies every config that is not read-only, and Kafka rejects a topic with a
		// config that it does not know.
		entries[i].ReadOnly = key.Name == KeyEventStore || key.Name == KeyEventTags || describesCopy(key.Name)
		entries[i].Synonyms = v.topicSynonyms(key, configs)
		if first := entries[i].Synonyms[0]; key.fallback != "" && source != first.Source { // the value is that of the fallback
			entries[i].Synonyms = slices.Insert(entries[i].Synonyms, 0, ConfigSynonym{Name: key.fallback, Value: &value, Source: source})
		}
		if value, ok := inherited[key.Name]; ok {
			_, overridden := stored[key.Name]
			entries[i].describeInherited(value, overridden)
		}
		if describesCopy(key.Name) { // Some topic managers delete every config that is not a default.
			entries[i].Source, entries[i].Synonyms = SourceDefault, []ConfigSynonym{{Name: key.Name, Value: &value, Source: SourceDefault}}
			entries[i].Inherited = value != ""
		}
		if entries[i].Source == SourceTopic {
			entries[i].addNoEffect(v.overridden(key.Name, configs))
		}
	}
	return entries
}

// DescribeBroker returns the configs of this node that have these names, or all without names, sorted by name. What other nodes
// were started with is not known here.
func (v *View) DescribeBroker(names ...string) []ConfigEntry {
	keys := selectKeys(v.config.catalog.broker, names)
	entries := make([]ConfigEntry, len(keys))
	for i, key := range keys {
		synonyms := v.brokerSynonyms([]string{key.Name})
		if key.Name == KeyDefaultReplication && len(synonyms) > 0 && len(v.registry.Nodes) > 0 { // The nodes have changed since the start.
			synonyms[0].Value = new(strconv.Itoa(v.NodeCount()))
		}
		if len(synonyms) == 0 {
			entries[i] = key.describe(nil, SourceDefault)
		} else {
			entries[i] = key.describe(synonyms[0].Value, synonyms[0].Source)
		}
		entries[i].ReadOnly = !key.Dynamic
		if len(key.synonyms) > 0 {
			synonyms = v.brokerSynonyms(synonymNames(key))
		}
		if key.Sensitive() {
			for j := range synonyms {
				synonyms[j].Value = nil
			}
		}
		entries[i].Synonyms = synonyms
	}
	return v.addCustom(entries, names, v.settings[v.config.Node], v.settings[allNodes])
}

// DescribeCluster returns the dynamic configs that are set for all brokers and have these names, or all without names, sorted
// by name.
func (v *View) DescribeCluster(names ...string) []ConfigEntry {
	var entries []ConfigEntry
	for _, key := range selectKeys(v.config.catalog.broker, names) {
		if value, ok := v.settings[allNodes][key.Name]; ok {
			e := key.describe(&value, SourceDynamicCluster)
			e.Synonyms = []ConfigSynonym{{Name: key.Name, Value: e.Value, Source: SourceDynamicCluster}}
			entries = append(entries, e)
		}
	}
	return v.addCustom(entries, names, nil, v.settings[allNodes])
}

// BrokerValue returns the effective value of a broker config on this node, or "" if it has none.
func (v *View) BrokerValue(name string) string {
	synonyms := v.brokerSynonyms([]string{name})
	if len(synonyms) == 0 {
		return ""
	}
	return *synonyms[0].Value
}

// AlteredNumber returns the value of a broker config that was altered while nodes run, for this one or for all. If it was not, what
// the node was started with counts.
func (v *View) AlteredNumber(name string) (value int64, altered bool) {
	for _, level := range v.configSources() {
		if text, ok := level.configs[name]; ok && level.source != SourceStaticBroker {
			return parseLong(text, 0), true
		}
	}
	return 0, false
}

// IsPublicConfig reports whether a config's value may be shown. That of an unknown config may be secret.
func (v *View) IsPublicConfig(t ResourceType, name string) bool {
	key := findKey(v.config.catalog.keysFor(t), name)
	return key != nil && !key.Sensitive()
}

func (k *ConfigKey) describe(value *string, source ConfigSource) ConfigEntry {
	sensitive := k.Type == TypePassword || k.hidden && value != nil
	if sensitive {
		value = nil
	}
	entry := ConfigEntry{
		Name: k.Name, Value: value, Source: source, Type: k.Type,
		Sensitive: sensitive, Documentation: k.Documentation,
	}
	if k.Name == brokerMaxMessageBytes && value != nil {
		entry.addNoEffect(beyondBatchLimit(*value))
	}
	return entry
}

// A ConfigEntry is one config in the responses to DescribeConfigs and CreateTopics.
type ConfigEntry struct {
	Name          string
	Value         *string // nil if there is none, or it is sensitive
	Source        ConfigSource
	Type          ConfigType
	ReadOnly      bool
	Sensitive     bool
	Inherited     bool // the value belongs to the topic, although no user has set it there
	Documentation string
	Synonyms      []ConfigSynonym // in order of precedence
}

// IsDefault reports whether the config is not set.
func (e *ConfigEntry) IsDefault() bool { return e.Source == SourceDefault }

// A ConfigSynonym is a config from which the value may come, and the source where it is set.
type ConfigSynonym struct {
	Name   string
	Value  *string
	Source ConfigSource
}
