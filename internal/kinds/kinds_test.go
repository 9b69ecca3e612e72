package kinds

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// released lists the numbers that nodes and data directories rely on. Add new kinds, but never
// change or remove a line.
var released = map[string]int64{
	"CallPing":               0,
	"CallAppendStream":       1,
	"CallReadStream":         2,
	"CallReadBatch":          3,
	"CallAppendInternal":     4,
	"CallJoinTransaction":    5,
	"CallEndTransaction":     6,
	"CallAppendAtomic":       7,
	"CallTruncateStream":     8,
	"CallMoveStreamStart":    54,
	"CallPartitionEnd":       9,
	"CallConvert":            10,
	"CallListStreams":        12,
	"CallErasureStatus":      13,
	"CallEraseRecords":       63,
	"CallPurgeReport":        14,
	"CallTransferLeadership": 15,
	"CallReadLease":          80,

	"CallAppendRepartitioned": 97,
	"CallMetadataRequest":     16,
	"CallAwaitVersion":        17,
	"CallInSyncReplicas":      18,
	"CallFeatureLevel":        19,
	"CallClock":               20,
	"CallDiskSpace":           24,
	"CallDiskPressure":        58,
	"CallDiskLoan":            59,
	"CallTierProbe":           70,
	"CallTierSnapshot":        71,
	"CallTierEndGrace":        72,
	"CallTierState":           73,
	"CallQuorum":              25,
	"CallAppendRecords":       26,
	"CallAppendSchemas":       98,
	"CallInspectGroups":       27,
	"CallSetOffsets":          28,
	"CallDeleteGroup":         29,
	"CallOpenTransactions":    30,
	"CallNodeReport":          31,
	"CallQueueReceive":        32,
	"CallQueueReceiveBusy":    48,
	"CallQueueNotes":          49,
	"CallQueueSurvey":         50,
	"CallQueueAcknowledge":    33,
	"CallQueueStatus":         34,
	"CallQueueLocate":         35,
	"CallQueueRevive":         36,
	"CallQueueCancel":         44,
	"CallQueueCensus":         64,
	"CallQueueList":           46,
	"CallQueueCopy":           47,
	"CallQueueProgress":       110,
	"CallQueueAdopt":          111,
	"CallQueueMembers":        37,
	"CallBackupStatus":        38,
	"CallClusterInfo":         200,
	"CallInstallSnapshot":     201,
	"CallFetchSnapshot":       202,
	"CallLeaderContact":       203,
	"CallTerm":                204,
	"CallRetainEntries":       205,
	"CallAcknowledged":        206,
	"CallHasLeader":           207,
	"CallWatchCommits":        208,
	"CallRegistry":            209,
	"CallPause":               210,
	"CallResume":              211,
	"CallCaughtUp":            212,
	"CallProcess":             213,
	"CallStopping":            214,
	"CallCalm":                215,
	"CallPlanFetches":         216,
	"CallFitToLead":           217,

	"CommandStamp":            1,
	"CommandLogStart":         2,
	"CommandDropPartition":    3,
	"CommandVersions":         4,
	"CommandSequence":         5,
	"CommandExpireProducer":   6,
	"CommandFeatureLevel":     7,
	"CommandRewrite":          8,
	"CommandCompacted":        9,
	"CommandBeginTransaction": 10,
	"CommandEndTransaction":   11,
	"CommandAppendTime":       12,
	"CommandConvert":          13,
	"CommandTags":             14,
	"CommandTruncate":         15,
	"CommandGroup":            16,
	"CommandMetadata":         17,
	"CommandTransaction":      18,
	"CommandQueue":            20,
	"CommandSlice":            21,
	"CommandPlace":            23,
	"CommandTierMarks":        22,
	"CommandTimeBounds":       24,
	"CommandEraseRecord":      27,
	"CommandRecordErasure":    28,
	"CommandErasure":          19,
	"CommandInTier":           25,

	"RowAborted":       'a',
	"RowStreamStart":   'b',
	"RowLastStamp":     'c',
	"RowProducer":      'd',
	"RowErasure":       'e',
	"RowFeatureLevel":  'f',
	"RowGroup":         'g',
	"RowSlice":         'l',
	"RowTierMarks":     'm',
	"RowPartition":     'p',
	"RowQueue":         'q',
	"RowPending":       'r',
	"RowSegment":       's',
	"RowTransaction":   't',
	"RowRecordErasure": 'k',
	"RowErasedRecord":  'n',
	"RowPurgeOrder":    'u',
	"RowFormerErasure": 'w',
	"RowSkipped":       'x',
}

// declared returns all constants of this package. It reads the source, so that a new constant is
// checked even if no test mentions it.
func declared(t *testing.T) map[string]int64 {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	set := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(set, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	checked, err := new(types.Config).Check("kinds", set, files, nil)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]int64{}
	for _, name := range checked.Scope().Names() {
		if c, ok := checked.Scope().Lookup(name).(*types.Const); ok {
			values[name], _ = constant.Int64Val(c.Val())
		}
	}
	return values
}

func TestNoDuplicates(t *testing.T) {
	unchecked := declared(t)
	for _, registry := range []string{"Call", "Command", "Row"} {
		names := map[int64]string{}
		for name, number := range unchecked {
			if !strings.HasPrefix(name, registry) {
				continue
			}
			if other, taken := names[number]; taken {
				t.Errorf("%s and %s are both %d", name, other, number)
			}
			names[number] = name
			delete(unchecked, name)
		}
	}
	for name := range unchecked {
		t.Errorf("%s must begin with Call, Command or Row", name)
	}
}

func TestReleasedNumbers(t *testing.T) {
	if diff := cmp.Diff(released, declared(t)); diff != "" {
		t.Errorf("list new kinds in released, and never change a listed one (-released +declared):\n%s", diff)
	}
}
