// Package backup copies a running cluster to a blob.Store, and reads it back as of a point in time.
// docs/reference/backup-format.md specifies the format.
//
// A shard's committed entries are the same on every node, so any node can upload them, and two that do
// so at once do no harm. A chain begins with the entries that the log has retained, and a snapshot of
// each shard. It continues with the new entries, and every few seconds with a point: a cut of all
// shards (see replication.Cut) whose objects are all stored.
//
// The backup never holds anything back on the nodes. If retention or an erasure has removed entries
// before they were uploaded, they were dead in the node's newest snapshot. The chain then gets that
// snapshot, and its next point builds on it.
//
// This package is part of Stela's implementation, and its API may change in any release.
package backup
