package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

// An auditor records the changes that requests make.
type auditor struct {
	control *access.Control // nil without access control
	logger  *slog.Logger
}

// recordChange records an administrative action in the audit log. A node without access control has
// none, and uses its own log.
func (a *auditor) recordChange(r *httpserver.Request, o access.Operation, resource access.Resource, details map[string]any, err error) {
	if a.control != nil {
		a.control.Changed(clientOf(r), r.Route(), access.Change{Operation: o, Resource: resource, Details: details, Rejected: a.isRejection(err)}, err)
	} else if err == nil || errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, errPartlyDone) {
		a.logger.Info("http: administrative change", "route", r.Route(), "name", truncate(resource.Name), "remote", r.RemoteHost(),
			"details", jsonOf(details), "confirmed", err == nil)
	}
}

var errPartlyDone = errors.New("partly done")

// afterEffect marks the error, if any, of a request that has changed something all the same.
func afterEffect(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errPartlyDone, err)
}

// isRejection reports whether a request has changed nothing. Its own fault, unlike a timeout, leaves no doubt.
func (a *auditor) isRejection(err error) bool {
	return err != nil && !errors.Is(err, errPartlyDone) && asProblem(a.logger, err).Status < fasthttp.StatusInternalServerError
}

func jsonOf(details map[string]any) string {
	text, _ := json.Marshal(details) // They have only strings and numbers.
	return string(text)
}
