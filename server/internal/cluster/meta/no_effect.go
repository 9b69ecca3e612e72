package meta

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// NoEffectPrefix begins the part of a config's documentation that says why its value is ignored.
// DescribeConfigs has no other field for that, so tools search the documentation for it.
const NoEffectPrefix = "It has no effect "

const noEffectHere = NoEffectPrefix + "here. "

// NoEffect returns the sentences of the documentation that say why the value is ignored, or "" if
// it takes effect.
func (e *ConfigEntry) NoEffect() string {
	if i := strings.Index(e.Documentation, NoEffectPrefix); i >= 0 {
		return e.Documentation[i:]
	}
	return ""
}

// ConfigsWithoutEffect returns the configs that are set for a resource and ignored, with the
// reason for each.
func (v *View) ConfigsWithoutEffect(r Resource) map[string]string {
	target, err := v.resolveResource(r)
	if err != nil || len(target.stored()) == 0 {
		return nil
	}
	var entries []ConfigEntry
	switch names := slices.Collect(maps.Keys(target.stored())); r.Type {
	case ResourceTopic:
		entries = v.DescribeTopic(target.topic, names...)
	case ResourceGroup:
		entries = v.DescribeGroup(r.Name, names...)
	default:
		for name, value := range target.configs {
			if key := findKey(v.config.catalog.broker, name); key != nil {
				entries = append(entries, key.describe(&value, SourceDynamicBroker))
			} else {
				entries = append(entries, customEntry(name, SourceDynamicBroker))
			}
		}
	}
	reasons := map[string]string{}
	for i := range entries {
		if reason := entries[i].NoEffect(); reason != "" {
			reasons[entries[i].Name] = reason
		}
	}
	return reasons
}

// overridden returns why a config that is set for a topic has no effect with the topic's other
// configs, or "" if it has one. These combinations are accepted, as in Kafka, because a later
// change may make the value count.
func (v *View) overridden(name string, configs map[string]string) string {
	value := func(name string) string {
		value, _ := v.topicValue(findKey(v.config.catalog.topic, name), configs)
		return strings.TrimSpace(value)
	}
	policies := parseList(value(KeyCleanupPolicy))
	switch name {
	case KeyRetentionMs, KeyRetentionBytes:
		if !slices.Contains(policies, policyDelete) && parseLong(value(name), 0) >= 0 {
			return NoEffectPrefix + "while cleanup.policy does not include delete."
		}
	case keyDeleteRetention, keyMinCompactionLag, keyMaxCompactionLag, keyMinDirtyRatio, keySegmentMs, keySegmentBytes:
		if sizesSlices := isTiered(configs) && strings.HasPrefix(name, "segment."); !sizesSlices && !slices.Contains(policies, policyCompact) {
			return NoEffectPrefix + "while the topic is not compacted."
		}
	case KeyLocalMs, KeyLocalBytes, keyCopyDisable, KeyRemoteStorage:
		return v.tieringOverridden(name, configs)
	case keyGzipLevel, keyLZ4Level, keyZstdLevel:
		if codec := strings.Split(name, ".")[1]; value(KeyCompressionType) != codec {
			return NoEffectPrefix + "while compression.type is not " + codec + "."
		}
	case KeyTimestampAfter, KeyTimestampBefore, keyTimestampDifference:
		if value(KeyTimestampType) == logTimestampAppend {
			return NoEffectPrefix + "while message.timestamp.type is LogAppendTime."
		}
	case KeyMaxMessageBytes:
		return beyondBatchLimit(value(name))
	}
	return ""
}

// beyondBatchLimit says so if a maximum size of batches is larger than any batch can be.
func beyondBatchLimit(value string) string {
	if parseLong(value, 0) <= MaxMessageBytes {
		return ""
	}
	return fmt.Sprintf("%sabove %d MiB, the limit of every batch.", NoEffectPrefix, MaxMessageBytes>>20)
}

func (e *ConfigEntry) addNoEffect(sentence string) {
	if sentence != "" {
		e.Documentation += " " + sentence
	}
}

// checkNotGuard rejects a broker config that promises protection and has no effect, also with the
// prefix that limits it to one listener or SASL mechanism. Passwords of key stores promise nothing.
func checkNotGuard(keys []ConfigKey, name, value string) error {
	key := findKey(keys, name)
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		for key == nil && rest != "" {
			_, rest, _ = strings.Cut(rest, ".")
			key = findKey(keys, rest)
		}
	}
	if key == nil || !key.Guards || value == key.Default || strings.HasSuffix(name, ".password") {
		return nil
	}
	return fmt.Errorf("config %s would have no effect, and the node would be less protected than it says (%s): %w",
		name, strings.TrimSuffix(key.NoEffect, "."), ErrInvalidConfig)
}
