package httpapi

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// An accessHandler answers questions about users and their permissions.
type accessHandler struct {
	broker  *broker.Broker
	control *access.Control // nil without access control
	guard   *guard
	address *kafkaAddress
}

func (h *accessHandler) addRoutes(routes *router) {
	routes.add("GET", "/v1/access", "access", anyUser, h.ask)
	routes.add("GET", "/v1/access/self", "access_self", anyUser, h.self)
	routes.addThrottled("GET", "/v1/access/rules", "access_rules", onCluster(access.Describe), access.RequestPercentage, h.rules)
	routes.add("GET", "/v1/access/explanation", "access_explanation", onCluster(access.Describe), h.explain)
}

// accessBody is the response to an allowed question, as in openapi.yaml.
type accessBody struct {
	Principal string `json:"principal"`
}

// ask tells programs that have clients of their own, such as the order services, who these are and whether they may do something.
// The response is what such a client would get who asked for the thing itself.
func (h *accessHandler) ask(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "resource", "operation", "principal", "host")
	if err != nil {
		return badRequest("%v", err)
	}
	operation, resource, err := parseQuestion(query["operation"], query["resource"])
	if err != nil {
		return badRequest("%v", err)
	}
	if h.control == nil {
		return respondValue(r, accessBody{string(access.Anonymous)})
	}
	client, err := h.subject(r, query["principal"], query["host"])
	if err != nil {
		return err
	}
	if operation != 0 {
		if err := h.guard.check(r, client, operation, resource); err != nil {
			return err
		}
	}
	return respondValue(r, accessBody{string(client.Principal)})
}

// parseQuestion parses an operation and its resource. Both may be missing, when only the principal is asked for.
func parseQuestion(operation, resource string) (access.Operation, access.Resource, error) {
	if operation == "" && resource == "" {
		return 0, access.Resource{}, nil
	}
	o, err := access.ParseOperation(operation)
	if err != nil {
		return 0, access.Resource{}, err
	}
	kind, name, named := strings.Cut(resource, ":")
	t, err := access.ParseResourceType(kind)
	switch {
	case err != nil:
		return 0, access.Resource{}, err
	case t == access.Cluster && !named:
		name = access.ClusterName
	case name == "":
		return 0, access.Resource{}, fmt.Errorf("resource %q: use cluster, or a type and a name as in topic:orders", truncate(resource))
	}
	if !slices.Contains(access.Operations(t), o) {
		return 0, access.Resource{}, fmt.Errorf("operation %s does not apply to resources of type %s", o, t)
	}
	return o, access.Resource{Type: t, Name: name}, nil
}

// subject returns whom a question is about: whoever asks, unless the request names another principal or has another one's certificate.
// Only who may see the ACLs may ask about others.
func (h *accessHandler) subject(r *httpserver.Request, principal, host string) (*access.Client, error) {
	asking := clientOf(r)
	about := *asking
	if host != "" {
		address, err := netip.ParseAddr(host)
		if err != nil {
			return nil, badRequest("host %q is not an IP address", truncate(host))
		}
		about.Host, about.Asker = address.Unmap().WithZone("").String(), asking
	}
	certificate := string(r.HTTP.Request.Header.Peek(httpserver.ClientCertHeader))
	if principal == "" && certificate == "" {
		return &about, nil
	}
	if err := h.guard.check(r, asking, access.Describe, access.TheCluster); err != nil {
		return nil, errors.Join(errors.New("to ask about others"), err)
	}
	about.Principal, about.Asker = access.Principal(principal), asking
	if certificate != "" {
		shown, err := httpserver.ParseClientCert(certificate)
		if err != nil {
			return nil, badRequest("%v", err)
		}
		about.Principal = h.control.PrincipalOf(shown)
	}
	if err := h.control.CheckLease(r.Context, about.Principal); err != nil {
		return nil, err
	}
	return &about, h.guard.logins.admit(&about)
}
