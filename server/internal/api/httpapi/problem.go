package httpapi

import (
	"fmt"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
)

const (
	contentJSON    = "application/json"
	contentProblem = httpserver.ProblemContent

	// problemPrefix is followed by the name of the problem, as in errorMappings and openapi.yaml.
	problemPrefix = "urn:stela:problem:"
)

type problem = httpserver.Problem

// newProblem returns a problem with a formatted detail. name and title depend only on the kind of problem;
// programs may rely on the name.
func newProblem(status int, name, title, format string, args ...any) *problem {
	return &problem{Status: status, Type: problemPrefix + name, Title: title, Detail: fmt.Sprintf(format, args...)}
}

// badRequest is the response to a request that cannot succeed unless the client changes it.
func badRequest(format string, args ...any) *problem {
	return newProblem(fasthttp.StatusBadRequest, "bad-request", "the request is not well-formed", format, args...)
}

// outOfMemory is the response to a request for which there is no memory, or no connection, left.
func outOfMemory(format string, args ...any) *problem {
	p := newProblem(fasthttp.StatusServiceUnavailable, "overloaded", "server overloaded", format, args...)
	p.RetryAfter = 1
	return p
}

// foreignSite is the response to a request that a page of another site must not make.
func foreignSite(reason error) *problem {
	return newProblem(fasthttp.StatusForbidden, "foreign-site", "the request comes from another site", "%v", reason)
}

// truncate shortens text from a client for use in a response.
func truncate(s string) string {
	const limit = 100
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "..."
}
