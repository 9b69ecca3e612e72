package meta

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/docpage"
)

// TestPages checks that the manual's tables of configs agree with the code.
func TestPages(t *testing.T) {
	for _, kind := range []struct {
		name, page string
		keys       []ConfigKey
	}{
		{"topic", "docs/reference/configuration.md", TopicKeys()},
		{"broker", "docs/reference/configuration.md", BrokerKeys()},
		{"group", "docs/reference/queues.md", GroupKeys()},
	} {
		page := docpage.Open(t, kind.page)
		effective, ignored := configTables(kind.keys, kind.name == "broker")
		page.Part(kind.name+" configs", effective)
		page.Part(kind.name+" configs without effect", ignored)
		page.Check()
	}
}

// configTables returns a table of the configs with an effect and one of the configs that are only accepted.
func configTables(keys []ConfigKey, broker bool) (effective, ignored string) {
	works, accepted := &strings.Builder{}, &strings.Builder{}
	columns := []string{"config", "values", "default", "meaning"}
	if broker {
		columns = slices.Insert(columns, 3, "at run time")
	}
	docpage.Head(works, columns...)
	reasons := map[string][]string{}
	for i := range keys {
		key := &keys[i]
		if key.NoEffect != "" {
			reasons[key.NoEffect] = append(reasons[key.NoEffect], docpage.Code(key.Name))
			continue
		}
		cells := []string{docpage.Code(key.Name), allowed(key), standardValue(key), key.Documentation}
		if broker {
			changes := ""
			if key.Dynamic {
				changes = "yes"
			}
			cells = slices.Insert(cells, 3, changes)
		}
		docpage.Row(works, cells...)
	}
	docpage.Head(accepted, "configs", "why they mean nothing")
	for _, reason := range slices.SortedFunc(maps.Keys(reasons), func(a, b string) int { return strings.Compare(reasons[a][0], reasons[b][0]) }) {
		docpage.Row(accepted, strings.Join(reasons[reason], ", "), reason)
	}
	return works.String(), accepted.String()
}

// standardValue returns a config's default, and long times also in hours or days.
func standardValue(key *ConfigKey) string {
	if key.Default == "" {
		return ""
	}
	n, err := strconv.ParseInt(key.Default, 10, 64)
	if n == math.MaxInt64 || n == math.MaxInt32 {
		return "no limit"
	}
	if err != nil || !strings.HasSuffix(key.Name, ".ms") || n < 60_000 {
		return docpage.Code(key.Default)
	}
	readable := strconv.FormatInt(n/60_000, 10) + " min"
	if n%86_400_000 == 0 {
		readable = strconv.FormatInt(n/86_400_000, 10) + " d"
	} else if n%3_600_000 == 0 {
		readable = strconv.FormatInt(n/3_600_000, 10) + " h"
	}
	return docpage.Code(key.Default) + " (" + readable + ")"
}

// allowed returns the values that a config accepts, taken from the error of its check.
func allowed(key *ConfigKey) string {
	kind := map[ConfigType]string{
		TypeBoolean: "true, false", TypeInt: "number", TypeLong: "number", TypeDouble: "number", TypeList: "list",
	}[key.Type]
	probes := []string{"?", "[", "true", "-9223372036854775808", "9223372036854775807", "-2147483648", "2147483647", "-1"}
	var limits []string
	for _, probe := range probes {
		err := key.Check(probe)
		if err == nil {
			continue
		}
		var reasons interface{ Unwrap() []error }
		if !errors.As(err, &reasons) {
			continue
		}
		reason := reasons.Unwrap()[0].Error()
		if strings.Contains(reason, "whole number") || strings.Contains(reason, "a number") || strings.Contains(reason, "true or false") || strings.Contains(reason, "pattern") {
			continue
		}
		for _, prefix := range []string{"must be ", "each item ", "must be "} {
			reason = strings.TrimPrefix(reason, prefix)
		}
		if !slices.Contains(limits, reason) {
			limits = append(limits, reason)
		}
	}
	if len(limits) == 0 {
		return kind
	}
	return strings.TrimPrefix(strings.Join(limits, ", "), "one of ")
}
