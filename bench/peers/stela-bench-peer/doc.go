// Command stela-bench-peer runs benchmark workloads with the peers that do not have
// Kafka's protocol: NATS JetStream, PostgreSQL and RabbitMQ.
//
//	stela-bench-peer nats [--sync default|always] [--server FILE] version
//	stela-bench-peer nats [--sync default|always] [--server FILE] run B3|B4|B13 DIR [CONFIG]
//	stela-bench-peer postgresql [--bin DIRECTORY] version
//	stela-bench-peer postgresql [--bin DIRECTORY] run B13 DIR [CONFIG]
//	stela-bench-peer rabbitmq [--bin DIRECTORY] version
//	stela-bench-peer rabbitmq [--bin DIRECTORY] [--queues N] [--prefetch N] [--window N] run B22 DIR [CONFIG]
//
// run starts the peer's servers in the empty directory DIR, on free ports of 127.0.0.1,
// runs the workload, and stops the servers. CONFIG is the JSON of package bench's Config; fields that are missing
// have the defaults of the workload. On standard output it prints one
// JSON object per line, which is an Event of package bench: "ready" with the
// servers' process ids, and "begin" and "end" before and after each part that is measured. If it
// fails it prints the reason on standard error and exits with status 1. The servers' output
// is in DIR.
//
// The caller measures CPU and memory.
//
// It always stops its servers before it exits, also after SIGTERM or SIGINT, or when
// its standard input is closed. On Linux they end even if it is killed.
package main
