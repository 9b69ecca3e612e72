package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/tier"
)

// A backupHandler sends backups, and repairs the continuous backup.
type backupHandler struct {
	broker   *broker.Broker
	source   *backup.Source
	archiver *backup.Archiver // nil without a continuous backup
	guard    *guard
	audit    *auditor
	repairs  *repairs
	logger   *slog.Logger
	backups  atomic.Int32 // that are being sent
}

func (h *backupHandler) addRoutes(routes *router) {
	routes.add("GET", "/v1/backup", "backup", onCluster(access.Alter), h.send)
	routes.add("PUT", "/v1/backup/adoption", "backup_adopt", onCluster(access.Alter), h.repairs.serve(h.adopt, ""))
	routes.add("DELETE", "/v1/backup/chains/{chain}", "backup_forget", onCluster(access.Alter), h.repairs.serve(h.forgetChain, "chain", "delete", "withErased"))
}

// maxBackups bounds the memory and the disk reads of the backups that a node sends at a time.
const maxBackups = 2

var errOtherBackups = errors.New("this node is sending other backups")

// send sends a backup of the whole cluster as a tar archive. It needs Alter on the cluster, with which
// a user could grant itself everything that the backup holds.
func (h *backupHandler) send(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	// Other routes allow links, but this one would let any page load the node and fill the browser's disk.
	if site := r.Header("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return foreignSite(errors.New("pages of other sites may not start a backup; run 'stela backup create'"))
	}
	if err := h.broker.Ready(); err != nil {
		return fmt.Errorf("this node is not ready: %s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	r.HTTP.SetContentType("application/x-tar")
	r.HTTP.Response.Header.Set("Cache-Control", "no-store")
	r.HTTP.Response.Header.Set("Content-Disposition", `attachment; filename="stela-backup.tar"`)
	r.HTTP.Response.Header.Set("Estimated-Length", strconv.FormatInt(h.source.ArchiveBytes(), 10))
	if r.HTTP.IsHead() {
		return nil
	}
	if h.backups.Load() >= maxBackups {
		return outOfMemory("%v", errOtherBackups)
	}
	allowed := h.guard.grantOf(r, access.Alter, access.TheCluster)
	h.audit.recordChange(r, access.Alter, access.TheCluster, nil, nil)
	err := r.Stream(func(ctx context.Context, w io.WriteCloser) {
		isExcess := h.backups.Add(1) > maxBackups // Requests that arrive together all pass the check above.
		defer h.backups.Add(-1)
		w = httpserver.WithWriteTimeout(w, blob.RetryFor+time.Minute) // The client does not read while it retries an upload.
		err := h.source.WriteArchive(ctx, w, func() error {
			if isExcess {
				return errOtherBackups
			}
			return allowed.renew(ctx)
		})
		if err != nil {
			h.logger.Warn("http: a backup was not sent completely", "error", err)
		}
	})
	if err != nil {
		return outOfMemory("%v", err)
	}
	return nil
}

func (h *backupHandler) adopt(ctx context.Context, _ string, _ map[string]bool) (any, error) {
	if h.archiver == nil {
		return nil, tier.Reject("this node has no --backup; ask a node that has it")
	}
	adopted, err := h.archiver.Adopt(ctx)
	return map[string]bool{"adopted": adopted}, err
}

func (h *backupHandler) forgetChain(ctx context.Context, chain string, flags map[string]bool) (any, error) {
	if h.archiver == nil {
		return nil, tier.Reject("this node has no --backup; name the chain together with its location")
	}
	return h.archiver.Forget(ctx, backup.Forgetting{Chain: chain, Delete: flags["delete"], WithErased: flags["withErased"]})
}
