// Package state stores the private state of one service in a Pebble database: the rows that the service folded from the log, and
// the offsets up to which it did so.
//
// It has key spaces, tables, transactions, checkpoints, digests, and the switch from the live database to a rebuilt one. It does not
// know events or the meaning of rows. The log is the source of truth: the state can be deleted and is rebuilt from it.
//
// The first byte of a key is its space:
//
//	d table parts   domain rows: a pure function of the folded topics up to the checkpoint
//	f topic part.   checkpoint of a folded topic: next offset, 8 bytes big-endian
//	i topic part.   checkpoint of an input topic, likewise
//	a topic part. offset   a rejected input and the reason (JSON); without a position, offset is a hash of its id
//	p topic key position   a parked event of a folded topic (JSON); position is topic part. offset
//	q topic key position   a parked input, under the stream that it waits for (JSON)
//	x topic part. offset   an event that is skipped permanently
//	c                      the checkpoints at which events were last parked, as text
//	e stream id [origin]   a cause: the time of its events (Unix nanoseconds, 8 bytes) and its origin
//	e stream id origin ""  the digest of that cause's content, as text of at least 8 bytes
//	w stream input         the stream's watermarks in an input partition, as text
//	j topic part.          the offset below which all causes and watermarks are stored
//	k topic part.          the same for a release without watermarks, which alone writes it
//	r                      another service that has appended to the service's topic
//	r topic part.          a copy of f that only releases which record their build write; r 0xff: several builds have folded
//	b                      the build that has opened the database last, as text
//	g topic part. offset   the marker of an erasure whose data may still be in the files
//	s                      the shape of the rows, as text
//	o topic part.          skipped foreign records of a folded topic: newest offset and count, 8 bytes each
//	n topic part.          the same for an input topic
//	u topic                the id of a folded topic, as text
//	t topic                the id of an input topic, as text
//	l                      the id of the cluster that all checkpoints belong to, as text
//	v                      the version of the rows, as text; unless it is 0, D, F and P replace d, f and p
//
// table, topic and parts are strings in which 0x00 is written 0x00 0xff. Each ends with 0x00 0x01, so that keys sort by their parts.
// part. has 4 and offset 8 bytes, big-endian. A row's value is the JSON of a Go value that has only one encoding.
//
// A transaction is atomic, also across a crash. Commit does not wait for the disk; Sync makes all earlier commits durable. A crash
// loses at most the commits after the last Sync. Checkpoints and rows are lost together, so that folding continues at the right
// offset.
//
// The digest is SHA-256 over all domain rows in key order, each as length of key, key (without the space), length of value, value;
// then over the keys of the parked events, each as length and key. Lengths are 8 bytes big-endian. Two databases that folded the same
// records up to the same offsets, and dropped the same ones, have the same digest.
//
// Dir/state is the live database. A rebuild fills Dir/state.next. SwitchToNext renames state to state.old and state.next to state; if a
// crash interrupts it, the next Open completes it.
//
// After a failed read or encoding, Err returns the error and Commit fails. When Pebble cannot write, it calls Config.Fatal once, and the
// database must not be used any more: the service ends and continues from its last sync when it is started again.
//
// A Database is safe for concurrent use, a Tx is not.
package state
