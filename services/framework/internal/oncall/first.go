package oncall

import (
	"slices"
	"time"
)

// First returns the first page of a list from a single source, without asking other instances.
func First(source Source, names []Name, kind Kind, filter Filter, now time.Time) Page {
	names = slices.DeleteFunc(slices.Clone(names), func(name Name) bool { return name.Kind != kind })
	return (&query{Filter: filter, names: names, now: now}).page([]Source{source})
}
