package outbox

// BackfillID returns the cause that a stream's records name once the stream has taken a backfill, or does not need it.
// The ids of all other inputs without a record are hashes.
func BackfillID(name string) string { return "backfill:" + name }
