package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/tier"
)

// maxVerifications bounds the memory and the downloads of the verifications that a node runs at a time.
const maxVerifications = 2

// verifyTier sends a line of JSON for each slice that it has checked. Like a backup it needs Alter on the
// cluster, because it downloads the whole tier and names all topics.
func (s *Server) verifyTier(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "quick")
	quick, isSet := query["quick"]
	switch site := r.Header("Sec-Fetch-Site"); {
	case err != nil:
		return badRequest("%v", err)
	case isSet && quick != "true" && quick != "false":
		return badRequest("quick must be true or false")
	case site == "cross-site" || site == "same-site":
		return s.reject(fasthttp.StatusForbidden, errors.New("pages of other sites may not start a verification; run 'stela tier verify'"))
	}
	if err := s.config.Broker.Ready(); err != nil {
		return fmt.Errorf("this node is not ready: %s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	r.HTTP.SetContentType("application/jsonl")
	r.HTTP.Response.Header.Set("Cache-Control", "no-store")
	r.HTTP.Response.Header.Set("X-Accel-Buffering", "no")
	if r.HTTP.IsHead() {
		return nil
	}
	allowed := s.grantOf(r, access.Alter, access.TheCluster)
	s.recordChange(r, access.Alter, access.TheCluster, nil, nil)
	err = r.Stream(func(ctx context.Context, w io.WriteCloser) {
		if err := s.writeVerification(ctx, json.NewEncoder(w), quick == "true", allowed); err != nil {
			s.logger.Warn("http: the tier was not verified completely", "error", err)
		}
	})
	if err != nil {
		return outOfMemory("%v", err)
	}
	return nil
}

func (s *Server) writeVerification(ctx context.Context, lines *json.Encoder, quick bool, allowed *grant) error {
	defer s.verifications.Add(-1)
	if s.verifications.Add(1) > maxVerifications {
		return lines.Encode(tier.Verification{Error: "this node is running other verifications; wait for them, or ask another node"})
	}
	return s.config.Broker.Tier().Verify(ctx, quick, func(v *tier.Verification) error {
		if err := s.renew(ctx, allowed); err != nil && v.Error == "" {
			return err
		}
		return lines.Encode(v)
	})
}
