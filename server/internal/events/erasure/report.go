package erasure

import (
	"context"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// reportTimeout bounds the wait for a node's report.
const reportTimeout = time.Second

// A report says how far one node has purged a shard.
type report struct {
	purged  record.Index // the node's files hold nothing that the purge orders up to here cover
	token   int64        // changes whenever such batches may have come back
	problem string       // what holds the node up, if anything
}

func askForReport(ctx context.Context, transport rpc.Transport, node int32, shard record.Shard) report {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var w rpc.Writer
	w.Int(int64(shard))
	if r, err := rpc.Call(ctx, transport, node, kinds.CallPurgeReport, w); err == nil {
		if got := (report{record.Index(r.Int()), r.Int(), string(r.Bytes())}); !r.Invalid {
			return got
		}
	}
	return report{problem: "it does not respond"}
}

// HandleReports responds to the polls of leaders. eraser returns nil for a shard that is not
// running.
func HandleReports(transport rpc.Transport, eraser func(record.Shard) *Eraser) {
	rpc.Handle(transport, kinds.CallPurgeReport, func(_ context.Context, r *rpc.Reader, w *rpc.Writer) error {
		e := eraser(record.Shard(r.Int()))
		if e == nil || r.Invalid {
			return apierr.ErrLeaderNotAvailable
		}
		local := e.purger.report()
		w.Int(int64(local.purged))
		w.Int(local.token)
		w.Bytes([]byte(local.problem))
		return nil
	})
}
