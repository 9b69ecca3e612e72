package backup

import (
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/sleep"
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
	a.finished = (wasUploading || a.config.Ready() == nil) && a.addLastPoint(wasUploading)
}

// Close abandons the uploads that are under way. After Finish, if the other nodes have no majority without
// this one, it adds a point with what clients have written meanwhile.
func (a *Archiver) Close() error {
	a.halt()
	peers, connected := a.config.Source.Replication.Peers(), 0
	for _, p := range peers {
		if p.Connected {
			connected++
		}
	}
	if a.finished && 2*connected <= len(peers)+1 {
		a.addLastPoint(false)
	}
	return nil
}

func (a *Archiver) halt() {
	a.stop()
	a.running.Wait()
}

// addLastPoint reports whether it has succeeded. A first upload is left to the node that has begun it.
func (a *Archiver) addLastPoint(wasUploading bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), lastPointTimeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		err := a.prepare(ctx)
		if err == nil && a.current.head.Newest == nil && !wasUploading && a.doesPeerUpload(ctx) {
			return false
		}
		if err == nil {
			_, err = a.current.advance(ctx)
		}
		if err == nil {
			return true
		}
		if attempt == lastPointAttempts || a.config.Ready() != nil || sleep.For(ctx, cutRetryPause) != nil {
			a.config.Logger.Warn("backup: this node stops without adding a last point", "error", err)
			return false
		}
	}
}

func (a *Archiver) doesPeerUpload(ctx context.Context) bool {
	return slices.ContainsFunc(a.askPeers(ctx), func(p peerStatus) bool { return p.uploading })
}
