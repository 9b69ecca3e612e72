// Package bench compares Stela with other systems: with the same workloads and the same
// client, on the same machine, taking turns.
//
// A workload is described by a Config. A Peer is a system in one
// configuration. It is either a cluster of processes for which this package has the
// client (Kafka's protocol or HTTP), or a Program with its own client, which reports in
// JSON lines when the measurement starts and ends. CPU, memory and disk are measured here,
// with the kernel's counters, in the same way for every peer.
//
// The package has nothing to do with flags or terminals, and sees servers only
// from outside: as processes, ports, directories and /metrics.
//
// Latency is measured from the time at which a record was scheduled to be sent, so it includes
// the time for which a stalled server holds up its client. Each result is written before the
// next run starts, so an interrupted benchmark keeps its results. A peer or workload
// that cannot be run is a result too, with the reason. If a peer fails in a run, the benchmark continues with
// the next one.
//
// This package is part of Stela's implementation, and its API may change in any release.
package bench
