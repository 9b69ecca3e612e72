package crossing

import (
	"cmp"
	"maps"
	"testing"
)

// outcomes has the report of each holder, by its name.
type outcomes map[string]string

// holders lists what each reports if the change does not affect it.
var holders = []struct {
	name             string
	attach           func(*topic) holder
	ordinary, events string
}{
	{"group", newGroup, "456789", "456789"},
	{"transaction", newTransaction, "committed, visible", "refused"},
	{"queue", newQueue, "456789", "456789"},
	{"dead letters", newDeadLetters, "03", "03"},
	{"cursor", newCursor, "456789", "456789"},
	{"version", newVersion, "refused", "appended"},
	{"service", newService, "0123456789", "0123456789"},
	{"divided", newDivided, "0123456789", "0123456789"},
	{"postgres", newReadModel, "0123456789", "0123456789"},
	{"export", newExport, "0123456789", "0123456789"},
	{"link", newLink, "0123456789", "refused"},
	{"backup", newBackup, "0123", "0123"},
}

func (o outcomes) and(more outcomes) outcomes {
	all := maps.Clone(o)
	maps.Copy(all, more)
	return all
}

var (
	removed = outcomes{
		"group": "789", "transaction": "committed", "queue": "789, with losses counted", "cursor": "789",
		"service": "exits, then 0123789 with a warning", "postgres": "exits, then exits", "export": "0123789 with --append",
		"divided": "exits, then 0123789 with a warning", "link": "stops, then 789",
	}
	compacted = outcomes{
		"group": "56789", "queue": "56789, with losses counted", "cursor": "56789",
		"service": "012356789", "postgres": "012356789", "export": "012356789 with --append",
		"divided": "012356789", "link": "stops, then 56789",
	}
	erased = outcomes{
		"group": "6789", "queue": "6789", "dead letters": "3", "cursor": "6789", "version": "conflict",
		"service": "01236789", "divided": "01236789", "postgres": "136789", "export": "136789", "backup": "13",
	}
	recreated = outcomes{
		"group": "789", "queue": "unknown queue", "dead letters": "2 lost", "cursor": "status 400", "version": "conflict",
		"service": "0123789 with a warning", "postgres": "exits, then 789", "export": "0123789 with --append",
		"divided": "0123789 with a warning",
	}
	rewound = outcomes{
		"group": "789", "queue": "789", "dead letters": "0", "cursor": "status 410", "version": "conflict",
		"service": "exits, then 01789", "divided": "exits, then 01789", "postgres": "exits, then 01789", "export": "01789",
	}
	rewoundOrdinary = rewound.and(outcomes{"transaction": "failed", "version": "refused", "link": "stops, then 01789"})
)

// changes lists the outcomes that differ from those. A change checks by itself that the event store
// refuses it, if it would lose events. docs/troubleshooting.md has the cases in which users must act.
var changes = []struct {
	name             string
	apply            func(*story)
	ordinary, events outcomes
}{
	{"retention", (*story).expire, removed, nil},
	{"compaction", (*story).compact, compacted, nil},
	{"trim", (*story).trim, removed, nil},
	{"erasure", (*story).erase, nil, erased},
	{"recreation", (*story).recreate, recreated.and(outcomes{"dead letters": "03", "transaction": "committed", "version": "refused", "link": "stops, then 789"}), recreated},
	{"partitions", (*story).addPartition, nil, nil},
	{"conversion", (*story).convert, outcomes{"version": "appended", "export": "refused", "link": "refused"}, nil},
	{"tiering", (*story).tier, nil, nil},
	{"gathering", (*story).gather, nil, nil},
	{"promotion", (*story).promote, nil, nil},
	{"restore", (*story).restore, rewoundOrdinary, rewound},
	{"loss", (*story).acceptLoss, rewoundOrdinary, rewound},
	{"nodes", (*story).replaceNode, nil, nil},
	{"upgrade", (*story).upgrade, nil, nil},
}

func TestCrossings(t *testing.T) {
	database := startDatabase(t)
	for _, change := range changes {
		t.Run(change.name, func(t *testing.T) {
			t.Parallel()
			s := newStory(t, change.name, database)
			ordinary, events := s.tell(change.apply)
			for i, h := range holders {
				if want := cmp.Or(change.ordinary[h.name], h.ordinary); ordinary[i] != want {
					t.Errorf("%s of an ordinary topic: got %q, want %q", h.name, ordinary[i], want)
				}
				if want := cmp.Or(change.events[h.name], h.events); events[i] != want {
					t.Errorf("%s of an event store: got %q, want %q", h.name, events[i], want)
				}
			}
		})
	}
}
