// Package queue runs queues, which Kafka calls share groups: many workers take the records of the
// same partitions, and acknowledge each record by itself.
//
// A queue has three kinds of state. The metadata holds its configs, its topics and where it starts in
// them. Each partition's shard holds what package delivery decides for that partition. The members
// are only in the memory of the group's coordinator: every member gets every partition, so nothing
// depends on who they are, and they join again when the coordinator changes.
//
// An acknowledgement is confirmed once it is committed. Records are handed out only after a majority
// has confirmed that this node still leads, so a deposed leader cannot deliver a record that its
// successor has settled. Delivery is at least once, and so are dead letters.
//
// Fetch and Heartbeat serve Kafka's clients, which find the right node themselves. The other methods
// work on any node. The front ends check the permissions for requests, and this package those for what
// the nodes do on behalf of a queue. All methods may be called concurrently.
package queue
