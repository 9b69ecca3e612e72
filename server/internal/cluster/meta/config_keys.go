package meta

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// ConfigType is the type of a config's value, with the numbers of Kafka's DescribeConfigs.
type ConfigType int8

// The types of configs.
const (
	TypeUnknown  ConfigType = 0
	TypeBoolean  ConfigType = 1
	TypeString   ConfigType = 2
	TypeInt      ConfigType = 3
	TypeShort    ConfigType = 4
	TypeLong     ConfigType = 5
	TypeDouble   ConfigType = 6
	TypeList     ConfigType = 7
	TypeClass    ConfigType = 8
	TypePassword ConfigType = 9
)

// ConfigSource says where a config's value comes from, with the numbers of Kafka's DescribeConfigs.
type ConfigSource int8

// The sources of configs, in order of precedence.
const (
	SourceUnknown        ConfigSource = 0
	SourceTopic          ConfigSource = 1
	SourceDynamicBroker  ConfigSource = 2
	SourceDynamicCluster ConfigSource = 3
	SourceStaticBroker   ConfigSource = 4
	SourceDefault        ConfigSource = 5

	SourceGroup ConfigSource = 8 // is to a group what SourceTopic is to a topic
)

// A ConfigKey describes one config of topics, brokers or groups.
type ConfigKey struct {
	Name          string
	Type          ConfigType
	Default       string
	Null          bool // it has no default: the value is null until it is set
	Documentation string
	Dynamic       bool   // a broker config that may be altered while the broker runs
	NoEffect      string // why values are accepted but mean nothing here, as a sentence; else empty
	// Guards says that a node refuses to start with a value, since nothing would follow it: the node would be less protected
	// than its configuration says.
	Guards bool

	// hidden says that the value is no password, but may contain one or tell an attacker whose password to guess.
	hidden bool
	// synonyms are the broker configs from which a topic config takes its default, in order of precedence. A broker config that
	// shares them with others has the same.
	synonyms []synonym
	// fallback is a topic config whose value is used if this one is not set anywhere; empty for none.
	fallback string
	check    func(value string) error // besides the type; may be nil
}

// A synonym is a broker config whose value, multiplied by unit, is the default of a topic config.
type synonym struct {
	name string
	unit int64 // 1 if the value is used unchanged
}

// Sensitive reports whether the value is secret.
func (k *ConfigKey) Sensitive() bool { return k.Type == TypePassword || k.hidden }

// Check returns an error that wraps ErrInvalidConfig if the value is not allowed.
func (k *ConfigKey) Check(value string) error {
	err := checkType(k.Type, value)
	if err == nil && k.check != nil {
		err = k.check(value)
	}
	if err != nil {
		if k.Sensitive() {
			return fmt.Errorf("invalid value for configuration %s: %w: %w", k.Name, err, ErrInvalidConfig)
		}
		return fmt.Errorf("invalid value %s for configuration %s: %w: %w", value, k.Name, err, ErrInvalidConfig)
	}
	return nil
}

func checkType(t ConfigType, value string) error {
	var err error
	switch t {
	case TypeBoolean:
		if _, ok := parseBool(value); !ok {
			err = errors.New("must be true or false")
		}
	case TypeShort, TypeInt, TypeLong:
		bits := map[ConfigType]int{TypeShort: 16, TypeInt: 32, TypeLong: 64}[t]
		if _, err = strconv.ParseInt(strings.TrimSpace(value), 10, bits); err != nil {
			err = fmt.Errorf("must be a whole number of %d bits", bits)
		}
	case TypeDouble:
		if f, parseErr := strconv.ParseFloat(strings.TrimSpace(value), 64); parseErr != nil || math.IsNaN(f) {
			err = errors.New("must be a number")
		}
	case TypeUnknown, TypeString, TypeList, TypeClass, TypePassword:
	}
	return err
}

func parseBool(value string) (parsed, ok bool) {
	switch strings.ToLower(strings.TrimSpace(value)) {
	case "true":
		return true, true
	case "false":
		return false, true
	default:
		return false, false
	}
}

// parseLong parses a value that was checked; fallback is for an empty one.
func parseLong(value string, fallback int64) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil {
		return fallback
	}
	return n
}

// parseList splits a value at commas. An empty value is an empty list.
func parseList(value string) []string {
	if strings.TrimSpace(value) == "" {
		return nil
	}
	items := strings.Split(value, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

func atLeast(least int64) func(string) error { return validateRange(least, math.MaxInt64) }

func validateRange(least, most int64) func(string) error {
	return func(value string) error {
		n := parseLong(value, least)
		switch {
		case n < least:
			return fmt.Errorf("must be at least %d", least)
		case n > most:
			return fmt.Errorf("must be at most %d", most)
		default:
			return nil
		}
	}
}

// validateGzipLevel accepts the levels of gzip, and -1 for its default.
func validateGzipLevel(value string) error {
	if n := parseLong(value, 0); n != -1 && (n < 1 || n > 9) {
		return errors.New("must be from 1 to 9, or -1")
	}
	return nil
}

// validateIdleTime accepts times up to a year, and -1 for no limit.
func validateIdleTime(value string) error {
	if n := parseLong(value, 0); n != -1 && (n < 1 || n > MaxIdleMs) {
		return fmt.Errorf("must be from 1 to %d, or -1", MaxIdleMs)
	}
	return nil
}

func validateFraction(value string) error {
	if f, err := strconv.ParseFloat(strings.TrimSpace(value), 64); err != nil || f < 0 || f > 1 {
		return errors.New("must be between 0 and 1")
	}
	return nil
}

// parseFraction returns a value that validateFraction accepts.
func parseFraction(value string) float64 {
	f, _ := strconv.ParseFloat(strings.TrimSpace(value), 64)
	return f
}

func oneOf(allowed ...string) func(string) error {
	return func(value string) error {
		if !slices.Contains(allowed, strings.TrimSpace(value)) {
			return fmt.Errorf("must be one of %s", strings.Join(allowed, ", "))
		}
		return nil
	}
}

// oneOfFold is oneOf, whatever the case of the letters.
func oneOfFold(allowed ...string) func(string) error {
	return func(value string) error {
		if !slices.ContainsFunc(allowed, func(item string) bool { return strings.EqualFold(item, value) }) {
			return fmt.Errorf("must be one of %s", strings.Join(allowed, ", "))
		}
		return nil
	}
}

func someOf(allowed ...string) func(string) error {
	return func(value string) error {
		for _, item := range parseList(value) {
			if !slices.Contains(allowed, item) {
				return fmt.Errorf("each item must be one of %s", strings.Join(allowed, ", "))
			}
		}
		return nil
	}
}

func validatePatterns(value string) error {
	for _, pattern := range parseList(value) {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("pattern %q: %w", pattern, err)
		}
	}
	return nil
}

// A configCatalog has all configs of topics, brokers and groups.
type configCatalog struct {
	topic  []ConfigKey // sorted by name
	broker []ConfigKey
	group  []ConfigKey
}

func newConfigCatalog() *configCatalog {
	return &configCatalog{topic: TopicKeys(), broker: BrokerKeys(), group: GroupKeys()}
}

func findKey(keys []ConfigKey, name string) *ConfigKey {
	i, found := slices.BinarySearchFunc(keys, name, func(k ConfigKey, name string) int { return strings.Compare(k.Name, name) })
	if !found {
		return nil
	}
	return &keys[i]
}

// selectKeys returns the keys of these names, or all if there are no names, in their order.
func selectKeys(keys []ConfigKey, names []string) []*ConfigKey {
	var selected []*ConfigKey
	if len(names) == 0 {
		selected = make([]*ConfigKey, len(keys))
		for i := range keys {
			selected[i] = &keys[i]
		}
		return selected
	}
	for _, name := range names {
		if key := findKey(keys, name); key != nil {
			selected = append(selected, key)
		}
	}
	slices.SortFunc(selected, func(a, b *ConfigKey) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(selected)
}

// keysFor returns the configs of a type of resource.
func (c *configCatalog) keysFor(t ResourceType) []ConfigKey {
	switch t {
	case ResourceTopic:
		return c.topic
	case ResourceGroup:
		return c.group
	default:
		return c.broker
	}
}
