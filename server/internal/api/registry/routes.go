package registry

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/server/internal/security/access"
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
	admit        func(*Request) error // The handler checks what depends on the body or on the stored schemas.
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
		{"GET", id, anyone, (*Registry).getSchema},
		{"GET", id + "/schema", anyone, asText((*Registry).getSchema)},
		{"GET", id + "/subjects", anyone, (*Registry).listSubjectsOfID},
		{"GET", id + "/versions", anyone, (*Registry).listVersionsOfID},
		{"GET", guid, anyone, (*Registry).getSchema},
		{"GET", guid + "/ids", anyone, (*Registry).listIDsOfGUID},
		{"GET", "/schemas", anyone, (*Registry).listSchemas},
		{"GET", "/schemas/types", anyone, fixed(formats)},
		{"GET", "/subjects", anyone, (*Registry).listSubjects},
		{"POST", subject, readers, (*Registry).lookUp},
		{"DELETE", subject, deleters, (*Registry).deleteSubject},
		{"GET", subject + "/metadata", readers, (*Registry).getByMetadata},
		{"GET", subject + "/versions", readers, (*Registry).listVersions},
		{"POST", subject + "/versions", writers, (*Registry).register},
		{"GET", version, readers, (*Registry).getVersion},
		{"DELETE", version, deleters, (*Registry).deleteVersion},
		{"GET", version + "/schema", readers, asText((*Registry).getVersion)},
		{"GET", version + "/referencedby", readers, (*Registry).listReferrers},
		{"POST", "/compatibility" + subject + "/versions", readers, (*Registry).testCompatibility},
		{"POST", "/compatibility" + version, readers, (*Registry).testCompatibility},
		{"GET", "/contexts", anyone, fixed([]string{"."})},
		{"GET", "", anyone, fixed(struct{}{})},
	}
	for _, scope := range []string{"", "/{subject+}"} {
		routes = append(routes,
			Route{"GET", "/config" + scope, configReaders, (*Registry).getConfig},
			Route{"PUT", "/config" + scope, configEditors, (*Registry).putConfig},
			Route{"DELETE", "/config" + scope, configEditors, (*Registry).deleteConfig},
			Route{"GET", "/mode" + scope, configReaders, (*Registry).getMode},
			Route{"PUT", "/mode" + scope, configEditors, (*Registry).putMode},
			Route{"DELETE", "/mode" + scope, configEditors, (*Registry).deleteMode},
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

// Admit is the part of Serve that needs no body, so that a server need not read that of a denied request.
func (r *Registry) Admit(route *Route, q *Request) error {
	if err := r.config.Log.CheckOn(q.Context); err != nil {
		return err
	}
	return q.reportDenial(route.admit(q))
}

// Serve returns the body of the response to a request. Its error is an *Error, or wraps access.ErrDenied.
func (r *Registry) Serve(route *Route, q *Request) ([]byte, error) {
	if err := r.Admit(route, q); err != nil {
		return nil, err
	}
	defer q.endParsing()
	result, err := route.handle(r, q)
	if err != nil {
		return nil, q.reportDenial(err)
	}
	if plain, ok := result.(text); ok {
		return []byte(plain), nil
	}
	return encodeJSON(result), nil
}

// reportDenial passes a lacking permission to the audit log, and returns the error for the caller.
func (q *Request) reportDenial(err error) error {
	if lacking, ok := errors.AsType[permission](err); ok {
		_, hidden := errors.AsType[hiddenPermission](err)
		switch err = q.Caller.Check(lacking.operation, lacking.resource); {
		case hidden:
			err = fmt.Errorf("the schema belongs to no topic that you may read; ask for Read on the topic of its subject: %w", access.ErrDenied)
		case err == nil: // The ACLs have just changed.
			err = fmt.Errorf("%w: %w", lacking, access.ErrDenied)
		}
	}
	return err
}
