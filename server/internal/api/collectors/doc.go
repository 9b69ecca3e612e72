// Package collectors has the metrics that are read from the broker at each scrape.
//
// Only one node reports each object of the cluster, so that sums over all nodes are correct: a partition's
// leader, a group's coordinator, and for topics and brokers the leader of the metadata.
package collectors
