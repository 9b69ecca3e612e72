package meta

import (
	_ "embed" // for unsupportedTable
	"slices"
	"strconv"
	"strings"
)

// Kafka has many configs for things that need none here. They are described all the same, with Kafka's types and defaults, and
// may be set as in Kafka, so that tools and scripts work. The broker configs are in unsupported_keys.tsv, the topic configs
// among the others.

//go:embed unsupported_keys.tsv
var unsupportedTable string

// unsupportedKeys returns the broker configs that have no effect. The table's first lines describe its format.
func unsupportedKeys() []ConfigKey {
	types := map[string]ConfigType{
		"boolean": TypeBoolean, "string": TypeString, "int": TypeInt, "short": TypeShort, "long": TypeLong, "double": TypeDouble,
		"list": TypeList, "class": TypeClass, "password": TypePassword,
	}
	var keys []ConfigKey
	var reason string
	var guards bool
	for line := range strings.Lines(unsupportedTable) {
		switch columns := strings.Split(strings.TrimSpace(line), "\t"); {
		case columns[0] == "" || line[0] == '#':
		case len(columns) == 2 && (columns[0] == "ignored" || columns[0] == "guards"):
			guards, reason = columns[0] == "guards", columns[1]
		case len(columns) == 6 && types[columns[1]] != TypeUnknown:
			key := ConfigKey{
				Name: columns[0], Type: types[columns[1]], Null: columns[2] == "<null>", Dynamic: columns[3] == "dynamic",
				check: parseCheck(columns[4]), Documentation: columns[5], NoEffect: reason, Guards: guards,
			}
			if !key.Null {
				key.Default = columns[2]
			}
			keys = append(keys, key)
		default:
			panic("BUG: malformed line in unsupported_keys.tsv: " + line)
		}
	}
	return keys
}

// parseCheck returns the check for the table's column of allowed values, or nil if any value is allowed.
func parseCheck(allowed string) func(string) error {
	words := strings.Split(allowed, " ")
	number := func(i int) int64 {
		n, err := strconv.ParseInt(words[i], 10, 64)
		if err != nil {
			panic("BUG: malformed number in unsupported_keys.tsv: " + allowed)
		}
		return n
	}
	switch words[0] {
	case "any":
		return nil
	case "min":
		return atLeast(number(1))
	case "range":
		return validateRange(number(1), number(2))
	case "oneOf":
		return oneOf(words[1:]...)
	case "oneOfFold":
		return oneOfFold(words[1:]...)
	case "someOf":
		return someOf(words[1:]...)
	}
	panic("BUG: unknown check in unsupported_keys.tsv: " + allowed)
}

// TopicKeys returns all configs of a topic, sorted by name.
func TopicKeys() []ConfigKey {
	keys := topicKeys()
	documentNoEffect(keys)
	return keys
}

// BrokerKeys returns all configs of a broker, sorted by name.
func BrokerKeys() []ConfigKey { return slices.Clone(allBrokerKeys) }

// allBrokerKeys is built once, because a node looks up dozens of defaults at its start.
var allBrokerKeys = listBrokerKeys()

func listBrokerKeys() []ConfigKey {
	keys := slices.Concat(brokerKeys(), queueBrokerKeys(), unsupportedKeys())
	slices.SortStableFunc(keys, func(a, b ConfigKey) int { return strings.Compare(a.Name, b.Name) })
	keys = slices.CompactFunc(keys, func(a, b ConfigKey) bool { return a.Name == b.Name }) // the supported one is first
	describeTopicDefaults(keys)
	documentNoEffect(keys)
	return keys
}

// documentNoEffect adds to the documentation, which DescribeConfigs returns, that a config has no effect.
func documentNoEffect(keys []ConfigKey) {
	for i := range keys {
		if key := &keys[i]; key.NoEffect != "" {
			key.Documentation += " " + noEffectHere + key.NoEffect
		}
	}
}

// describeTopicDefaults fills in what broker configs have from the topic configs that take their default from them: the
// documentation, unless there is one, and the synonyms.
func describeTopicDefaults(brokers []ConfigKey) {
	for _, topic := range topicKeys() {
		for _, s := range topic.synonyms {
			key := findKey(brokers, s.name)
			if len(topic.synonyms) > 1 && s.name != keyFlushSchedulerInterval { // which is none in Kafka either
				key.synonyms = topic.synonyms
			}
			if key.Documentation != "" {
				continue
			}
			unit := map[int64]string{1: "", minute: ", in minutes", hour: ", in hours"}[s.unit]
			key.Documentation, key.NoEffect = "The default for the topic config "+topic.Name+unit+".", topic.NoEffect
		}
	}
}
