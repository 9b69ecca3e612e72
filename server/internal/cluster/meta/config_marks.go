package meta

import "encoding/binary"

// ConfigMarks say more about the configs of a topic or a broker than their values.
type ConfigMarks uint64

// markMinInsync says that min.insync.replicas was set at feature level 3 or higher. Older releases accepted any
// value and ignored it, so that one without the mark must not make writes fail.
const markMinInsync ConfigMarks = 1

// markConverted says that a topic became an event store after it was created. It is never removed.
const markConverted ConfigMarks = 2

// append appends the marks, or nothing if there are none, which is what older releases read and write.
func (m ConfigMarks) append(dst []byte) []byte {
	if m == 0 {
		return dst
	}
	return binary.AppendUvarint(dst, uint64(m))
}

// marks reads the marks at the end of a record or a row.
func (d *decoder) marks() ConfigMarks {
	if d.Err() != nil || len(d.Remaining()) == 0 {
		return 0
	}
	return ConfigMarks(d.Number(uint64(markMinInsync | markConverted)))
}

// marksOf returns the marks of configs that were changed. set says whether the change gave min.insync.replicas a value, be it
// the one that it had.
func marksOf(configs map[string]string, before ConfigMarks, set bool) ConfigMarks {
	if _, ok := configs[KeyMinInsyncReplicas]; !ok {
		return before &^ markMinInsync
	}
	if set {
		return before | markMinInsync
	}
	return before
}

// RequiredReplicas returns how many replicas must be in sync for a topic to accept writes, whether or not they are a majority.
func (v *View) RequiredReplicas(t *Topic) int {
	if count, enforced := v.configuredReplicas(t); enforced {
		return count
	}
	return 1
}

// minInsyncReplicas returns how many replicas writes to a topic require, or 0 if a majority is enough, and whether this is
// enforced.
func (v *View) minInsyncReplicas(t *Topic) (count int, enforced bool) {
	if count, enforced = v.configuredReplicas(t); count <= v.NodeCount()/2+1 {
		return 0, false
	}
	return count, enforced
}

func (v *View) configuredReplicas(t *Topic) (count int, enforced bool) {
	value, source := v.topicValue(findKey(v.config.catalog.topic, KeyMinInsyncReplicas), withInherited(t.Configs))
	count = int(parseLong(value, 0))
	switch source {
	case SourceTopic:
		return count, t.Marks&markMinInsync != 0
	case SourceDynamicBroker:
		return count, v.settingMarks[v.config.Node]&markMinInsync != 0
	case SourceDynamicCluster:
		return count, v.settingMarks[allNodes]&markMinInsync != 0
	case SourceUnknown, SourceStaticBroker, SourceDefault, SourceGroup:
	}
	return count, true
}
