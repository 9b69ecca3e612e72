package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/tier"
)

// A tierHandler verifies and repairs the tier.
type tierHandler struct {
	broker        *broker.Broker
	guard         *guard
	audit         *auditor
	repairs       *repairs
	logger        *slog.Logger
	verifications atomic.Int32 // that are running
}

func (h *tierHandler) addRoutes(routes *router) {
	routes.add("GET", "/v1/tier/verification", "tier_verify", onCluster(access.Alter), h.verify)
	routes.add("PUT", "/v1/tier/adoption", "tier_adopt", onCluster(access.Alter), h.repairs.serve(h.adopt, "", "acceptLoss"))
	routes.add("DELETE", "/v1/tier/slices/{object}", "tier_discard", onCluster(access.Alter), h.repairs.serve(h.discardSlice, "object"))
}

// maxVerifications bounds the memory and the downloads of the verifications that a node runs at a time.
const maxVerifications = 2

// verify sends a line of JSON for each slice that it has checked. Like a backup it needs Alter on the
// cluster, because it downloads the whole tier and names all topics.
func (h *tierHandler) verify(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "quick")
	quick, isSet := query["quick"]
	switch site := r.Header("Sec-Fetch-Site"); {
	case err != nil:
		return badRequest("%v", err)
	case isSet && quick != "true" && quick != "false":
		return badRequest("quick must be true or false")
	case site == "cross-site" || site == "same-site":
		return foreignSite(errors.New("pages of other sites may not start a verification; run 'stela tier verify'"))
	}
	if err := h.broker.Ready(); err != nil {
		return fmt.Errorf("this node is not ready: %s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	r.HTTP.SetContentType("application/jsonl")
	r.HTTP.Response.Header.Set("Cache-Control", "no-store")
	r.HTTP.Response.Header.Set("X-Accel-Buffering", "no")
	if r.HTTP.IsHead() {
		return nil
	}
	allowed := h.guard.grantOf(r, access.Alter, access.TheCluster)
	h.audit.recordChange(r, access.Alter, access.TheCluster, nil, nil)
	err = r.Stream(func(ctx context.Context, w io.WriteCloser) {
		if err := h.writeVerification(ctx, json.NewEncoder(w), quick == "true", allowed); err != nil {
			h.logger.Warn("http: the tier was not verified completely", "error", err)
		}
	})
	if err != nil {
		return outOfMemory("%v", err)
	}
	return nil
}

func (h *tierHandler) writeVerification(ctx context.Context, lines *json.Encoder, quick bool, allowed *grant) error {
	defer h.verifications.Add(-1)
	if h.verifications.Add(1) > maxVerifications {
		return lines.Encode(tier.Verification{Error: "this node is running other verifications; wait for them, or ask another node"})
	}
	return h.broker.Tier().Verify(ctx, quick, func(v *tier.Verification) error {
		if err := allowed.renew(ctx); err != nil && v.Error == "" {
			return err
		}
		return lines.Encode(v)
	})
}

func (h *tierHandler) adopt(ctx context.Context, _ string, flags map[string]bool) (any, error) {
	return h.broker.Tier().Adopt(ctx, flags["acceptLoss"])
}

func (h *tierHandler) discardSlice(ctx context.Context, key string, _ map[string]bool) (any, error) {
	return map[string]string{"discarded": key}, h.broker.Tier().Discard(ctx, key)
}
