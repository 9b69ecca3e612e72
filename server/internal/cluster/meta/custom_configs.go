package meta

import (
	"maps"
	"slices"
	"strings"
)

// Like Kafka, the cluster accepts unknown broker configs. In Kafka they are for plugins, and scripts set them together with
// others. Here they are stored and described, but have no effect.

// addCustom inserts the custom configs of this node and of the cluster into entries, which are sorted by name: those that have
// one of the names, or all without names.
func (v *View) addCustom(entries []ConfigEntry, names []string, node, cluster map[string]string) []ConfigEntry {
	selected := make(map[string]bool, len(names))
	for _, name := range names {
		selected[name] = true
	}
	add := func(configs map[string]string, source ConfigSource) {
		for _, name := range slices.Sorted(maps.Keys(configs)) {
			if findKey(v.config.catalog.broker, name) != nil || len(names) > 0 && !selected[name] {
				continue
			}
			entry := customEntry(name, source)
			i, found := slices.BinarySearchFunc(entries, name, func(e ConfigEntry, name string) int { return strings.Compare(e.Name, name) })
			if found {
				entries[i].Synonyms = append(entries[i].Synonyms, entry.Synonyms...)
				continue
			}
			entries = slices.Insert(entries, i, entry)
		}
	}
	add(node, SourceDynamicBroker)
	add(cluster, SourceDynamicCluster)
	return entries
}

// customEntry describes a custom config as Kafka does: the value of an unknown config may be secret.
func customEntry(name string, source ConfigSource) ConfigEntry {
	return ConfigEntry{
		Name: name, Source: source, Sensitive: true, Documentation: "A config of a plug-in. It has no effect here.",
		Synonyms: []ConfigSynonym{{Name: name, Source: source}},
	}
}
