package backup

import (
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
)

const (
	// lastPointTimeout bounds each of the two attempts with which a store can delay a shutdown.
	lastPointTimeout  = 10 * time.Second
	lastPointAttempts = 3
)

// Finish ends the regular uploads and adds a point, while the node still serves its clients. Every node
// does so at a clean stop, because the uploading one may be left without a majority.
func (a *Archiver) Finish() {
	a.halt()
	wasUploading := a.update(func(*status) {}).uploading
	a.finished = !wasUploading && a.config.Ready() != nil || a.addLastPoint(wasUploading)
}

// Close abandons the uploads that are under way. After Finish, if the other nodes have no majority without
// this one, it ends their writes and adds a point with what clients have written meanwhile.
func (a *Archiver) Close() error {
	a.halt()
	if a.finished && a.config.Source.Replication.EndWrites() {
		a.addLastPoint(false)
	}
	return nil
}

func (a *Archiver) halt() {
	a.stop()
	a.running.Wait()
}

// addLastPoint reports whether it has ended in time, so that another attempt is worth the wait.
// A first upload is left to the node that has begun it.
func (a *Archiver) addLastPoint(wasUploading bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), lastPointTimeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		err := a.prepare(ctx)
		if err == nil && a.current.head.Newest == nil && !wasUploading && a.doesPeerUpload(ctx) {
			return true
		}
		if err == nil {
			_, err = a.current.advance(ctx)
		}
		if err == nil {
			return true
		}
		// A shard has no leader for a moment while another node stops, so only a lost majority is final.
		if a.config.Source.Replication.Group(record.Metadata).MissingVoters() != "" {
			a.config.Logger.Info("backup: no majority is left for a last point; if the other nodes stopped cleanly, they have added it")
			return true
		}
		if attempt == lastPointAttempts || sleep.For(ctx, cutRetryPause) != nil {
			a.config.Logger.Warn("backup: this node stops without adding a last point", "error", err)
			return ctx.Err() == nil
		}
	}
}

func (a *Archiver) doesPeerUpload(ctx context.Context) bool {
	return slices.ContainsFunc(a.askPeers(ctx), func(p peerStatus) bool { return p.uploading })
}
