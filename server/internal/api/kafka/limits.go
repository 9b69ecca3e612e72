package kafka

import (
	"cmp"
	"math"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Limits bounds the resources that clients can use. Fields that are zero have their defaults. An idle connection holds a buffer of
// 4 KiB (buffered_reader.go); the slowest reader of a large answer is disconnected when others wait for memory (slow_readers.go).
type Limits struct {
	Connections        int           // open at once; default 10,000
	Files              int           // that connections may take, whatever max.connections says; default: no limit
	PerAddress         int           // open at once from one IP address except loopback; default 0: no separate limit
	RequestBytes       int           // of a request that creates topics or alters configs (others: at most 10 MiB); default 32 MiB
	ProduceBytes       int           // of a Produce request, whose batches are not all in memory at once; default 128 MiB
	FetchResponseBytes int           // of the batches in a Fetch response; default 16 MiB
	FetchSessions      int           // at once; default 1,000, negative: none
	ShareSessions      int           // at once; default 2,000
	InFlight           int           // Produce requests of one connection without a response; default 64
	TotalRequestBytes  int64         // of all requests that are being read or handled; default 256 MiB
	TotalResponseBytes int64         // of the batches in Fetch responses, and of other large responses, on all connections; default 256 MiB
	FirstRequest       time.Duration // from accepting a connection to its first request; default 10 s
	Idle               time.Duration // without a request, while none is being handled; default 10 min
	Read               time.Duration // to receive 256 KiB of a request; default 30 s
	Write              time.Duration // to send 1 MiB of a response; default 30 s
	Wait               time.Duration // for memory of TotalRequestBytes or TotalResponseBytes; default 30 s
}

func (l Limits) withDefaults() Limits {
	l.Connections = cmp.Or(l.Connections, 10_000)
	l.Files = cmp.Or(l.Files, math.MaxInt)
	l.RequestBytes = cmp.Or(l.RequestBytes, 32<<20)
	l.ProduceBytes = cmp.Or(l.ProduceBytes, 128<<20)
	l.FetchResponseBytes = cmp.Or(l.FetchResponseBytes, 16<<20)
	l.FetchSessions = cmp.Or(l.FetchSessions, 1000)
	l.ShareSessions = cmp.Or(l.ShareSessions, 2000)
	l.InFlight = cmp.Or(l.InFlight, 64)
	l.TotalRequestBytes = cmp.Or(l.TotalRequestBytes, 256<<20)
	l.TotalResponseBytes = cmp.Or(l.TotalResponseBytes, 256<<20)
	l.FirstRequest = cmp.Or(l.FirstRequest, 10*time.Second)
	l.Idle = cmp.Or(l.Idle, 10*time.Minute)
	l.Read = cmp.Or(l.Read, 30*time.Second)
	l.Write = cmp.Or(l.Write, 30*time.Second)
	l.Wait = cmp.Or(l.Wait, 30*time.Second)
	// The largest request must fit, or it would wait forever. A Produce request holds only a few batches at a
	// time, but all requests queue behind one that waits, so two of the largest batches must leave room.
	l.TotalRequestBytes = max(l.TotalRequestBytes, int64(l.RequestBytes+maxDecodeMemory), 2*meta.MaxMessageBytes+18<<20)
	l.TotalResponseBytes = max(l.TotalResponseBytes, 2*int64(l.FetchResponseBytes))
	return l
}

// maxRequestBytes returns the maximum size of a request with any key but Produce.
func (l *Limits) maxRequestBytes(api *api) int {
	if api.allowLarge {
		return l.RequestBytes
	}
	return min(l.RequestBytes, defaultMaxRequestBytes)
}

const (
	// defaultMaxRequestBytes bounds requests that neither produce nor create topics nor alter configs. The
	// largest of them carry the assignments of a group.
	defaultMaxRequestBytes = 10 << 20
	// maxTrailing bounds the bytes after the last field of a request. There should be none, and they would only
	// waste memory.
	maxTrailing = 64
	// readStep and writeStep are the amounts of data to which Limits.Read and Limits.Write apply.
	readStep  = 256 << 10
	writeStep = 1 << 20
	// maxTags bounds the tagged fields of one structure, maxTagBytes the size of each.
	maxTags     = 32
	maxTagBytes = 128 << 10
	// maxDepth bounds the nesting of arrays. The schemas here nest three deep.
	maxDepth = 8
	// Decoding a request may allocate memoryFloor + memoryFactor times its size, but at most maxDecodeMemory.
	memoryFloor     = 64 << 10
	memoryFactor    = 24
	maxDecodeMemory = 64 << 20
	// maxPartitions bounds the partitions of a Produce or Fetch request, and also its topics, which may have
	// no partitions.
	maxPartitions = 100_000
	// maxNames bounds the topics, groups or resources of any other request. All elements of its arrays
	// together are at most maxPartitions.
	maxNames = 10_000
	// produceBatchBytes is how many bytes of batches are collected before they are submitted to the broker, which
	// reads their records. They should still be in the processor's cache then.
	produceBatchBytes = 256 << 10
	// transactionalBatchBytes is the same in a transaction, where each submission may have to ask the coordinator.
	transactionalBatchBytes = 1 << 20
)
