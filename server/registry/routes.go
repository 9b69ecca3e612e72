package registry

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/server/access"
)

const (
	// Path is where a node serves the Routes.
	Path = "/schema-registry"
	// ContentType is that of all responses.
	ContentType = "application/vnd.schemaregistry.v1+json"
)

// A Route is an operation of the API. Its Path is relative to the constant Path, and has variables such as {subject+}.
type Route struct {
	Method, Path string
	handle       func(*Registry, *Request) (any, error)
}

// Routes returns all routes.
func Routes() []Route {
	const subject, id, guid = "/subjects/{subject+}", "/schemas/ids/{id+}", "/schemas/guids/{guid+}"
	const version = subject + "/versions/{version+}"
	fixed := func(body any) func(*Registry, *Request) (any, error) {
		return func(*Registry, *Request) (any, error) { return body, nil }
	}
	routes := []Route{
		{"GET", id, (*Registry).getSchema},
		{"GET", id + "/schema", asText((*Registry).getSchema)},
		{"GET", id + "/subjects", (*Registry).listSubjectsOfID},
		{"GET", id + "/versions", (*Registry).listVersionsOfID},
		{"GET", guid, (*Registry).getSchema},
		{"GET", guid + "/ids", (*Registry).listIDsOfGUID},
		{"GET", "/schemas", (*Registry).listSchemas},
		{"GET", "/schemas/types", fixed(formats)},
		{"GET", "/subjects", (*Registry).listSubjects},
		{"POST", subject, (*Registry).lookUp},
		{"DELETE", subject, (*Registry).deleteSubject},
		{"GET", subject + "/metadata", (*Registry).getByMetadata},
		{"GET", subject + "/versions", (*Registry).listVersions},
		{"POST", subject + "/versions", (*Registry).register},
		{"GET", version, (*Registry).getVersion},
		{"DELETE", version, (*Registry).deleteVersion},
		{"GET", version + "/schema", asText((*Registry).getVersion)},
		{"GET", version + "/referencedby", (*Registry).listReferrers},
		{"POST", "/compatibility" + subject + "/versions", (*Registry).testCompatibility},
		{"POST", "/compatibility" + version, (*Registry).testCompatibility},
		{"GET", "/contexts", fixed([]string{"."})},
		{"GET", "", fixed(struct{}{})},
	}
	for _, scope := range []string{"", "/{subject+}"} {
		routes = append(routes,
			Route{"GET", "/config" + scope, (*Registry).getConfig},
			Route{"PUT", "/config" + scope, (*Registry).putConfig},
			Route{"DELETE", "/config" + scope, (*Registry).deleteConfig},
			Route{"GET", "/mode" + scope, (*Registry).getMode},
			Route{"PUT", "/mode" + scope, (*Registry).putMode},
			Route{"DELETE", "/mode" + scope, (*Registry).deleteMode},
		)
	}
	return routes
}

// text is a response that is sent as it is.
type text string

// asText returns a handler that responds with only the text of a schema.
func asText(handle func(*Registry, *Request) (any, error)) func(*Registry, *Request) (any, error) {
	return func(r *Registry, q *Request) (any, error) {
		result, err := handle(r, q)
		if err != nil {
			return nil, err
		}
		return text(result.(*schemaBody).Text), nil
	}
}

// Serve returns the body of the response to a request. Its error is an *Error, or wraps access.ErrDenied.
func (r *Registry) Serve(route *Route, q *Request) ([]byte, error) {
	if err := r.config.Log.CheckOn(q.Context); err != nil {
		return nil, err
	}
	result, err := route.handle(r, q)
	if lacking, ok := errors.AsType[permission](err); ok {
		_, hidden := errors.AsType[hiddenPermission](err)
		switch err = q.Caller.Check(lacking.operation, lacking.resource); {
		case hidden:
			err = fmt.Errorf("the schema belongs to no topic that you may read; ask for Read on the topic of its subject: %w", access.ErrDenied)
		case err == nil: // The ACLs have just changed.
			err = fmt.Errorf("%w: %w", lacking, access.ErrDenied)
		}
	}
	if err != nil {
		return nil, err
	}
	if plain, ok := result.(text); ok {
		return []byte(plain), nil
	}
	return encodeJSON(result), nil
}
