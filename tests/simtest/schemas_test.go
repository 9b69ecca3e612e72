package simtest

import (
	"strings"
	"testing"
)

// TestSchemas is one seed with the schema registry.
func TestSchemas(t *testing.T) {
	needSynctests(t)
	if r := runSeed(t.Context(), mustExecutable(t), 1, withSchemas, hangsAfter); len(r.Violations) > 0 {
		t.Errorf("%s\nevents:\n  %s", strings.Join(r.Violations, "\n"), strings.Join(r.Events, "\n  "))
	}
}

var schemaMutants = []mutant{
	{
		name: "schemas: an append has no condition", file: "server/internal/partitions/broker/append.go",
		from:   "end != record.Anywhere {",
		to:     "end < 0 {",
		faults: withSchemas, seeds: 2,
	},
	{
		name: "schemas: a permanent deletion forgets the id", file: "server/internal/api/registry/delete.go",
		from:   "return append(notes, tombstones...)",
		to:     "return append(notes[:0], tombstones...)",
		faults: withSchemas, seeds: 2,
	},
	{
		name: "schemas: the ids go on after a restore", file: "server/internal/api/registry/ids.go",
		from:   "next += skipAt(fork.ID)",
		to:     "next += 0 * skipAt(fork.ID)",
		faults: withSchemas, seeds: 2,
	},
	{
		name: "schemas: two restores skip equally far", file: "server/internal/api/registry/ids.go",
		from:   "return unknownIDs + int64(id)/millisecondsPerID%varying",
		to:     "return unknownIDs",
		faults: withSchemas, seeds: 2,
	},
}
