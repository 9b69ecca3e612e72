package simtest

import (
	"fmt"
	"strings"
	"testing"
)

// regressions are seeds that have found bugs in the product, with their types of faults. The gate runs
// the first few, and `make seeds` all. Add the seeds that `make sim` reports, with a description of the bug.
var regressions = []struct {
	seed   uint64
	faults string
	found  string
}{
	{1, "flipped-bit", "a node with one damaged record refused to start"},
	{3000000001, "tier-outage,tier-rebuild", "consumers spun while the tier was down; a node that was stopped while its rebuild waited for the tier failed"},
	{3000000003, "tier-copied", "after a leader had run with a copy of the tier, the cluster took its own mark for a foreign one"},
	{2, "lost-log", "a node without its log refused to start, or voted without what it had acknowledged"},
	{1, "lost-votes", "a node without its term and vote had to be emptied by hand"},
	{2, "restored-backup", "no replicas were compared because snapshots had replaced all entries of the metadata"},
	{2326, faultsOnly(), "entries that a snapshot needs were missing on a node that had rejoined"},
	{3117, faultsOnly(), "a leader with slow reads that was stopped soon after its start never ended"},
	{4062, faultsOnly(), "a node did not notice that its log was replaced by a copy from just before it installed a snapshot"},
	{5155, faultsOnly(), "a node that ran for less than five seconds voted with the log of its run before, and committed entries were replaced"},
	{6140, faultsOnly(), "the last entry of a segment stayed damaged, probably because the others had removed it with their next one"},
	{7632, faultsOnly(), "the replicas were compared before a former leader had reconnected and replaced its uncommitted entries"},
	{9032, faultsOnly(), "the clock stood still while a node waited for a mutex that Pebble held during a write stall"},
	{40278, faultsOnly(), "no replicas were compared because a snapshot had replaced all entries of one; a job was given up after its workers had closed without a look at it"},
	{3, "", "the clock stood still while a removed node closed its index on a slow disk"},
	{42, "", "the copy of a node that had joined was restored under another number"},
	{581748605, "", "the last founder lost its disk and was started without --join"},
	{1000000054, "", "a fault that was meant for a dead node ended the start of its successor"},
	{3000000122, "", "a read of the newest match returned an empty page while the tier was slow"},
	{3000000128, "", "the check of a damaged backup ignored the pause that grows with its objects"},
	{3000000139, "", "a chain that had lost one list of slices counted as moved away"},
	{9, withTakeOver, "a quick take-over kept the rows of slices that the home region had deleted"},
}

// regressionsInGate is how many of them run with -short. All of them take about a quarter of an hour of CPU time.
const regressionsInGate = 3

// faultsOnly names all types of faults, which leaves out backups and changes of the nodes.
func faultsOnly() string {
	var names []string
	for _, f := range faults() {
		names = append(names, f.name)
	}
	return strings.Join(names, ",")
}

func TestRegressions(t *testing.T) {
	needSynctests(t)
	binary, chosen := mustExecutable(t), regressions
	if testing.Short() {
		chosen = chosen[:regressionsInGate]
	}
	for _, r := range chosen {
		t.Run(fmt.Sprintf("%d%.12s", r.seed, r.faults), func(t *testing.T) {
			t.Parallel()
			result := runSeed(t.Context(), binary, r.seed, r.faults, hangsAfter)
			if len(result.Violations) > 0 {
				t.Errorf("%s\n  %s\nevents:\n  %s", r.found, strings.Join(result.Violations, "\n  "), strings.Join(result.Events, "\n  "))
			}
		})
	}
}
