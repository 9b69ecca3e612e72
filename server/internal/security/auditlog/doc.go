// Package auditlog writes the audit log: what administrators changed, and what clients were refused.
//
// # Events
//
// Recorded are all administrative actions that change something, whether they succeed or not; every operation on a topic, group or
// other resource that access control refuses; and every failed login. Reads and writes that are allowed are not: they are the work
// of a broker, and the metrics count them. This is what Kafka's authorizer logs at its default level, and what Confluent's audit log
// records by default. Nothing is recorded while access control is off.
//
// # Format and topic
//
// The topic is __audit_log. Each record is a JSON object (see entry), and its key is the client's principal. Details of changes name
// configs, ACLs and users, and never hold a password or its hash; values of configs that are secret, or unknown, are left out.
//
// Partition 0 has the changes, and the attempts whose outcome is unknown. Partition 1 has the refusals, which include changes that
// were allowed and then rejected. Each is retained for 90 days, up to 256 MiB, which an administrator can change. A user has a small
// share of each (see shares), and its further records go to partitions 2 and 3, so refusals never displace a change.
//
// The first refusal of an operation on a resource to a client is recorded at once; repetitions within a minute become one record with
// their count. The number of clients, and of different refusals of each, that are told apart in a minute is bounded. What is beyond
// that is counted in the metric stela_audit_dropped_total, and as "dropped" in the next record. One machine can
// take only a small share of the clients. A question to /v1/access counts for the client that sent
// it, and the record names the question's subject in "about".
//
// # When the topic cannot be written
//
// An administrative action is answered once its record is committed. If that takes longer than a few seconds, the record goes to the
// node's own log and the client is answered all the same, while the record stays queued and is written when that is possible again.
// Until then no other action waits.
// Redpanda refuses requests by default when its audit log is stuck. Here an administrator must still be able to delete data from a
// full disk. Refusals never wait. After a change of leaders a record can be in the topic twice, with the same id. What a node has
// queued when it crashes is lost, and in its own log if it was an administrative action that had to wait.
package auditlog
