package bench

import "time"

// A Result is one run of one workload against one peer: one line of results.jsonl.
type Result struct {
	Workload  string    `json:"workload"`           // a Config's ID, "B1"
	Part      string    `json:"part,omitempty"`     // for workloads with several parts, such as "kill"
	Baseline  string    `json:"baseline,omitempty"` // the part with which FigureBaselineRatio compares this one
	Peer      string    `json:"peer"`
	Version   string    `json:"version"`
	Pair      int       `json:"pair"`             // the number of the turn, from 1; ratios compare peers in the same turn
	Repeat    int       `json:"repeat,omitempty"` // how many attempts at this turn came before
	Quick     bool      `json:"quick,omitempty"`
	StartedAt time.Time `json:"began"`
	Config    Config    `json:"config"`

	Figures  Figures    `json:"figures,omitempty"`
	Latency  []Quantile `json:"latency,omitempty"`  // of acknowledgements, from the scheduled send time
	Timeline []Moment   `json:"timeline,omitempty"` // at most maxMoments

	// Failed says why there are no figures: the run failed, the peer is not installed, or it
	// does not support the workload.
	Failed string `json:"failed,omitempty"`
}

// Figures are the measured values, by the names below. A name ends in the unit.
type Figures map[string]float64

// The names of Figures. No run has all of them.
const (
	FigureSeconds      = "seconds"           // of the measured part
	FigureThroughput   = "mb_s"              // 1e6 bytes of values a second, acknowledged or read
	FigureRate         = "records_s"         // records or events a second
	FigureErrors       = "errors"            // records that were not acknowledged
	FigureP50          = "p50_ms"            // latency of an acknowledgement
	FigureP99          = "p99_ms"            //
	FigureP999         = "p999_ms"           //
	FigureMax          = "max_ms"            //
	FigureMachineCPU   = "cpu_s_gb"          // busy CPU-seconds of the whole machine per 1e9 bytes of values
	FigureServerCPU    = "server_s_gb"       // the same of the nodes only
	FigureClientCPU    = "client_s_gb"       // the same of the client only
	FigureClientShare  = "client_share"      // the client's share of the busy CPU time, 0 to 1
	FigureStolen       = "stolen_share"      // share of the CPU time that the hypervisor took, 0 to 1
	FigurePeakMemory   = "rss_peak_mb"       // highest resident memory of the largest node during the measurement, in 1e6 bytes
	FigureIdleMemory   = "rss_idle_mb"       // before the first load
	FigureLoadedMemory = "rss_loaded_mb"     // at the end of the load
	FigureSyncs        = "syncs_mb"          // syncs of the logs of all nodes per 1e6 bytes of values
	FigureFlushes      = "flushes_mb"        // flushes of the disk per 1e6 bytes of values
	FigureLogBytes     = "log_written"       // bytes written to all nodes' logs per byte of values
	FigureDiskBytes    = "disk_written"      // bytes written to the disk per byte of values
	FigureGarbage      = "gc_share"          // the garbage collector's share of the nodes' CPU time, 0 to 1
	FigureAllocations  = "allocs_record"     // allocations of all nodes per record
	FigureReady        = "ready_s"           // time until every partition of a new topic, or a restarted cluster, acknowledged a record
	FigureGap          = "gap_s"             // longest time without an acknowledgement
	FigureConflicts    = "conflicts"         // appends that were rejected because another client was faster
	FigureEndToEndP50  = "end_to_end_p50_ms" // latency from the producer to a tailing consumer
	FigureEndToEndP99  = "end_to_end_p99_ms" //
	FigureShrinkTime   = "shrink_s"          // time until a compacted topic was small
	FigureFillTime     = "fill_s"            // time to write the updates, during which the cleaner works too
	FigureSizeRatio    = "size_ratio"        // size of a compacted topic, or of all files, divided by that of the live records
	FigureColdDisk     = "disk_mb_s"         // speed of the disk for plain sequential reads
	FigureAddedMemory  = "rss_added_mb"      // growth of a node's resident memory with idle subscribers or a backlog
	FigurePageRatio    = "page_ratio"        // p50 of a page among many streams, divided by that among few
	FigureAppendCPU    = "server_us_append"  // FigureServerRecordCPU of the appends of large-store
	FigurePlainRatio   = "plain_ratio"       // rate with a tag condition, divided by that with an expected version over HTTP
	FigureBatchedRatio = "batched_ratio"     // the same, divided by that over the Kafka protocol
)

// The names of the Figures for the CPU-microseconds per record, append or event.
const (
	FigureServerRecordCPU = "server_us_record" // of all nodes
	FigureClientRecordCPU = "client_us_record" // of the client
	FigureRecordCPU       = "cpu_us_record"    // of both
)

// The names of the Figures that count the work of all nodes per record or order.
const (
	FigureMessagesEach = "messages_each" // requests and responses between nodes
	FigureRequestsEach = "requests_each" // Kafka requests of clients
	FigureSyncsEach    = "syncs_each"    // of the logs
	FigureCallsEach    = "syscalls_each" // system calls that read or write
	FigureSwitchesEach = "switches_each" // context switches
)

// The names of the Figures for the bare disk, with one file for each node in use at once.
const (
	FigureDiskWrite   = "disk_write_mb_s"      // large synced writes, all files together
	FigureDiskRead    = "disk_read_mb_s"       // large reads, all files together
	FigureDiskShare   = "disk_share"           // FigureThroughput divided by what these limits allow
	FigureSyncP50     = "sync_p50_ms"          // time until all files have written and synced a page
	FigureSyncP99     = "sync_p99_ms"          //
	FigureMajorityP99 = "sync_majority_p99_ms" // the same until a majority of them has
)

// The names of the Figures of a mixed history.
const (
	FigureReadBytes  = "read_mb"     // that all nodes have read from the disk
	FigureReadRatio  = "read_ratio"  // those bytes, divided by the bytes that the clients have fetched
	FigureReads      = "disk_reads"  // requests that the disk has completed
	FigureVolumeTime = "volume_s"    // calculated: how long an ordinary cloud volume would need for those bytes and requests
	FigureWriteRatio = "write_ratio" // bytes that a node has written to the disk per byte of values
)

// The names of the Figures of a queue's backlog.
const (
	FigureDrainRatio = "drain_ratio"   // rate with the large backlog, divided by that with the small one
	FigureFramePool  = "frame_pool_mb" // the largest frame pool of a node after a drain
)

// The names of the Figures of backups.
const (
	FigureCopyCPU    = "copy_s_gb"   // CPU-seconds of the command and the node per 1e9 bytes of values
	FigureCopyMemory = "rss_copy_mb" // highest resident memory of both together

	FigureCopierCPU    = "copier_s_gb"    // CPU-seconds of the link or MirrorMaker per 1e9 bytes of values
	FigureCopierMemory = "rss_copier_mb"  // its highest resident memory
	FigureUploaded     = "backup_written" // bytes added to a continuous backup per byte of values
)

// The names of the Figures of a tier.
const (
	FigureBucketBytes = "bucket_bytes"      // bytes uploaded or downloaded per byte of values
	FigureBucketReads = "bucket_reads_each" // requests for the read of a stream
	FigureRoundTrips  = "round_trips"       // p50 of that read, divided by the time to read one byte from the bucket
)

// The names of the Figures of the order services.
const (
	FigureOrderRate       = "orders_s"         // orders shipped a second
	FigureOrderCPU        = "cpu_s_korder"     // CPU-seconds of nodes and services per 1,000 orders
	FigureOrderNodeCPU    = "node_s_korder"    // the same of the nodes only
	FigureOrderServiceCPU = "service_s_korder" // the same of the services only
	FigureOrderClientCPU  = "client_s_korder"  // the same of the client, which is counted apart
	FigureRebuildRate     = "rebuild_events_s" // events a second over a whole rebuild
	FigureReplayRate      = "replay_events_s"  // the rate that the rebuild prints for its replay
	FigurePaymentRate     = "payments_s"       // payments captured a second
	FigureSpeedup         = "instances_ratio"  // that rate, divided by the rate of one instance
	FigureCalls           = "calls_payment"    // calls to the provider per payment
	FigureTakeover        = "takeover_s"       // time until partitions work under a new owner
	FigureSent            = "sent_orders"      // orders sent to the gateway
	FigureAccepted        = "accepted_orders"  // those that it accepted at the first attempt
	FigureBacklog         = "backlog_s"        // time from a restart until the backlog is gone
	FigureBusy            = "busy_share"       // share of the CPU time that was in use, 0 to 1
)

// The names of the Figures of a divided entity. A ratio compares with one instance, or with the short history.
const (
	FigureInstanceCPU   = "instance_cpu_s" // of the busiest instance
	FigureInstanceRatio = "instance_cpu_ratio"
	FigureNodesCPU      = "nodes_cpu_s"
	FigureNodesRatio    = "nodes_cpu_ratio"
	FigureStateSize     = "state_mb" // the largest directory of an instance
	FigureStateRatio    = "state_ratio"
	FigureFirstCommand  = "first_command_s" // from the start of a process to its first response
	FigureFirstRatio    = "first_command_ratio"
)

// The names of the Figures of a cell of KindInterfaces. Its cost is the sum of the first two.
const (
	FigureItemClientCPU = "client_us_item" // CPU-microseconds of the client for each item, at the large size
	FigureItemServerCPU = "server_us_item" // the same of the node and the services
	FigureBaselineRatio = "baseline_ratio" // the cost, divided by that of the Result's Baseline
	FigureGrowth        = "growth"         // the cost, divided by that at a tenth of the size
)

// A Quantile is one point of a latency distribution.
type Quantile struct {
	Q  float64 `json:"q"` // 0 to 1
	Ms float64 `json:"ms"`
}

// A Moment is the state of a run at one time.
type Moment struct {
	Seconds  float64 `json:"s"`      // since the measured part began
	Bytes    int64   `json:"bytes"`  // of values acknowledged or read so far
	MemoryMB float64 `json:"rss_mb"` // of the largest node
}
