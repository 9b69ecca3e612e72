package meta

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// KeyCopyDefaults holds the values that a topic inherits, as a JSON object. They rank between the
// topic's own configs and the brokers' defaults. Tools that manage topics delete every config that a
// topic sets and they have not declared, so a value that no user has chosen must not be the topic's own.
const KeyCopyDefaults = "copy.defaults"

// describesCopy reports whether a config is a note of Stela's own, which only its commands set.
func describesCopy(name string) bool { return strings.HasPrefix(name, "copy.") }

// inheritedBy returns a new map with the values that a topic with these stored configs inherits.
func inheritedBy(stored map[string]string) map[string]string {
	var inherited map[string]string
	if text := stored[KeyCopyDefaults]; text == "" || json.Unmarshal([]byte(text), &inherited) != nil || inherited == nil {
		return map[string]string{} // checkConfigs rejects a malformed value before it is stored.
	}
	return inherited
}

// withInherited returns a new map with a topic's stored configs and the inherited values that they do not override.
func withInherited(stored map[string]string) map[string]string {
	configs := inheritedBy(stored)
	maps.Copy(configs, stored)
	return configs
}

func validateDefaults(text string) error {
	var values map[string]string
	if text != "" && json.Unmarshal([]byte(text), &values) != nil {
		return errors.New(`must be a JSON object of strings, such as {"retention.ms":"-1"}`)
	}
	keys := topicKeys()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		key := findKey(keys, name)
		if key == nil || describesCopy(name) {
			return fmt.Errorf("a topic cannot inherit %s", name)
		}
		if err := key.Check(values[name]); err != nil {
			return err
		}
	}
	return nil
}

// configsToStore returns what a topic stores if a user asks for some configs, and the rules of event stores turn
// those into effective. The topic inherits the values that the rules have added or replaced.
func configsToStore(asked, effective map[string]string) map[string]string {
	stored, inherited, unruled := maps.Clone(asked), inheritedBy(asked), withInherited(asked)
	ruled := false
	for name, value := range effective {
		if old, had := unruled[name]; !had || old != value {
			inherited[name], ruled = value, true
			delete(stored, name)
		}
	}
	if ruled {
		text, _ := json.Marshal(inherited) // Strings cannot fail.
		stored[KeyCopyDefaults] = string(text)
	}
	return stored
}

// describeInherited adds an inherited value to an entry whose source is the topic. Topic managers leave the cluster's
// dynamic defaults alone, while MirrorMaker copies them, so the value is described as one of those.
func (e *ConfigEntry) describeInherited(value string, overridden bool) {
	synonym := ConfigSynonym{Name: e.Name, Value: &value, Source: SourceDynamicCluster}
	if e.Synonyms = slices.Insert(e.Synonyms, 1, synonym); !overridden {
		e.Source, e.Synonyms, e.Inherited = synonym.Source, e.Synonyms[1:], true
	}
}
