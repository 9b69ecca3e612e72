package log

// Names of files in the log's directory; segment.Name names the segments.
const (
	lockName    = "LOCK"    // held while the log is open
	removedName = "removed" // segments removed by retention; two copies, see StableStore
	purgingName = "purging" // the copy of a segment that a purge is writing

	// CutName is the directory that keeps what a recovery cuts off, for a person to inspect.
	CutName = "cut"
)
