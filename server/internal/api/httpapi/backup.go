package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

// maxBackups bounds the memory and the disk reads of the backups that a node sends at a time.
const maxBackups = 2

var errOtherBackups = errors.New("this node is sending other backups")

// backup sends a backup of the whole cluster as a tar archive. It needs Alter on the cluster, with which
// a user could grant itself everything that the backup holds.
func (s *Server) backup(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	// Other routes allow links, but this one would let any page load the node and fill the browser's disk.
	if site := r.Header("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return s.reject(fasthttp.StatusForbidden, errors.New("pages of other sites may not start a backup; run 'stela backup create'"))
	}
	if err := s.config.Broker.Ready(); err != nil {
		return fmt.Errorf("this node is not ready: %s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	r.HTTP.SetContentType("application/x-tar")
	r.HTTP.Response.Header.Set("Cache-Control", "no-store")
	r.HTTP.Response.Header.Set("Content-Disposition", `attachment; filename="stela-backup.tar"`)
	r.HTTP.Response.Header.Set("Estimated-Length", strconv.FormatInt(s.config.Backup.ArchiveBytes(), 10))
	if r.HTTP.IsHead() {
		return nil
	}
	if s.backups.Load() >= maxBackups {
		return outOfMemory("%v", errOtherBackups)
	}
	allowed := s.grantOf(r, access.Alter, access.TheCluster)
	s.recordChange(r, access.Alter, access.TheCluster, nil, nil)
	err := r.Stream(func(ctx context.Context, w io.WriteCloser) {
		isExcess := s.backups.Add(1) > maxBackups // Requests that arrive together all pass the check above.
		defer s.backups.Add(-1)
		w = httpserver.WithWriteTimeout(w, blob.RetryFor+time.Minute) // The client does not read while it retries an upload.
		err := s.config.Backup.WriteArchive(ctx, w, func() error {
			if isExcess {
				return errOtherBackups
			}
			return s.renew(ctx, allowed)
		})
		if err != nil {
			s.logger.Warn("http: a backup was not sent completely", "error", err)
		}
	})
	if err != nil {
		return outOfMemory("%v", err)
	}
	return nil
}
