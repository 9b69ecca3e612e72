package topiccmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
)

// defaultsOf returns the values that a topic inherits, including those that its own configs override.
func defaultsOf(configs []kadm.Config) placed.Defaults {
	for _, config := range configs {
		if config.Key == placed.DefaultsConfig {
			return placed.ParseDefaults(config.MaybeValue())
		}
	}
	return placed.Defaults{}
}

// inheritedConfigs returns the sorted names of the configs that a topic inherits and does not set.
func inheritedConfigs(configs []kadm.Config) []string {
	defaults := defaultsOf(configs)
	for _, config := range configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			delete(defaults, config.Key)
		}
	}
	return slices.Sorted(maps.Keys(defaults))
}

// describesCopy reports whether a config says what a topic is copied from. The cluster describes these as defaults.
func describesCopy(config *kadm.Config) bool {
	return strings.HasPrefix(config.Key, "copy.") && config.Key != placed.DefaultsConfig && config.MaybeValue() != ""
}

// checkStaysEventStore rejects the deletion of a config that an event store would go on to inherit. The cluster
// accepts that for the sake of topic managers, but a person would take the success for an ordinary topic.
func checkStaysEventStore(ctx context.Context, adm *kadm.Client, topics, remove []string) error {
	fixed := slices.DeleteFunc(slices.Clone(remove), func(name string) bool { return !strings.HasPrefix(name, "eventstore.") })
	if len(fixed) == 0 {
		return nil
	}
	described, _ := adm.DescribeTopicConfigs(ctx, topics...) // The change reports the errors that matter.
	for _, topic := range described {
		for _, config := range topic.Configs {
			if slices.Contains(fixed, config.Key) && strings.EqualFold(strings.TrimSpace(config.MaybeValue()), "true") {
				return command.WithHint(fmt.Errorf("topic %s is an event store, which cannot be undone: %s stays true", topic.Name, config.Key),
					"copy its records to a new topic")
			}
		}
	}
	return nil
}

// warnStillInherited names the deleted configs for which a topic has an inherited value. A person who deletes a config
// expects the default of Stela's brokers. An event store is left out, because it cannot give up what it inherits.
func warnStillInherited(ctx context.Context, w io.Writer, adm *kadm.Client, topics, removed []string) {
	if len(topics) == 0 || len(removed) == 0 || slices.Contains(removed, placed.DefaultsConfig) {
		return
	}
	described, _ := adm.DescribeTopicConfigs(ctx, topics...) // This is only advice.
	for _, topic := range described {
		if (ConfigChange{}).cleanup(topic.Configs).eventStore {
			continue
		}
		defaults := defaultsOf(topic.Configs)
		for _, name := range removed {
			if value, inherits := defaults[name]; inherits {
				fmt.Fprintf(w, "stela: warning: topic %s inherits %s=%s; set another value, or drop all inherited values with --delete-config %s\n",
					topic.Name, name, command.Escape(value), placed.DefaultsConfig)
			}
		}
	}
}
