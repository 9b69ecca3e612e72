// Package transaction is the transaction coordinator: it knows which producer may use a transactional id, and which partitions and groups
// the id's transaction has changed. A transactional id lives in one data shard, by its hash, and the shard's leader coordinates it.
//
// A State holds all that is known of one id. state.go decides what a request makes of it, without I/O. A Coordinator has the new state
// replicated, and has the ends of transactions written where they belong.
//
// Promise. What was answered holds, whichever node coordinates next. A transaction whose end was decided ends everywhere in the same way,
// also if every node fails meanwhile.
package transaction
