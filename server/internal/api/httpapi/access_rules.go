package httpapi

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/security/access"
)

type (
	selfBody struct {
		Principal      string   `json:"principal"`
		Authentication bool     `json:"authentication"`
		Operations     []string `json:"operations"`
		CreatesTopics  bool     `json:"createsTopics"`
		ReadsAuditLog  bool     `json:"readsAuditLog"`
		Cluster        string   `json:"cluster"`
		Node           int32    `json:"node"`
		Kafka          string   `json:"kafka,omitempty"`
		OtherNodes     []string `json:"otherNodes"`
	}
	rulesBody struct {
		Users []userBody `json:"users"`
		ACLs  []aclBody  `json:"acls"`
	}
	userBody struct {
		Name       string   `json:"name"`
		Mechanisms []string `json:"mechanisms"`
		Super      bool     `json:"super"`
	}
	aclBody struct {
		Principal    string `json:"principal"`
		Host         string `json:"host"`
		Permission   string `json:"permission"`
		Operation    string `json:"operation"`
		ResourceType string `json:"resourceType"`
		Pattern      string `json:"pattern"`
		Name         string `json:"name"`
	}
	explanationBody struct {
		Principal string    `json:"principal"`
		Allowed   bool      `json:"allowed"`
		Reason    string    `json:"reason"`
		ACLs      []aclBody `json:"acls"`
	}
)

func aclOf(a *access.ACL) aclBody {
	return aclBody{string(a.Principal), a.Host, a.Permission.String(), a.Operation.String(), a.Resource.String(), a.Pattern.String(), a.Name}
}

// self tells a client who and where it is, and what it may do that concerns no single resource.
func (h *accessHandler) self(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	b := h.broker
	body := selfBody{
		Principal: string(access.Anonymous), Operations: h.guard.operationsOn(r, access.TheCluster), CreatesTopics: true,
		Cluster: b.ClusterID(), Node: b.Node(), OtherNodes: []string{},
	}
	if body.Authentication = h.control != nil; body.Authentication {
		client := clientOf(r)
		body.Principal, body.ReadsAuditLog = string(client.Principal), h.guard.allows(r, access.Read, topicNamed(access.AuditTopic))
		body.CreatesTopics = h.guard.allows(r, access.Create, access.TheCluster) || h.guard.authorizer().AllowsSome(client, access.Create, access.Topic)
	}
	for _, node := range b.View().Brokers() {
		switch listeners := h.address.advertised(node.Listeners); {
		case node.Node != b.Node() && node.HTTPAddress != "":
			body.OtherNodes = append(body.OtherNodes, node.HTTPAddress)
		case node.Node == b.Node() && len(listeners) > 0 && listeners[0].Host != "":
			body.Kafka = net.JoinHostPort(listeners[0].Host, number(listeners[0].Port))
		}
	}
	return respondValue(r, body)
}

// rules returns the users that have a password or are super users, and all ACLs.
func (h *accessHandler) rules(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	rules, body := h.broker.View().Access(), rulesBody{Users: []userBody{}, ACLs: []aclBody{}}
	for name, mechanisms := range rules.Users() {
		user := userBody{Name: name}
		for _, m := range mechanisms {
			user.Mechanisms = append(user.Mechanisms, m.String())
		}
		body.Users = append(body.Users, user)
	}
	if a := h.guard.authorizer(); a != nil && h.seesSuperUsers(r) {
		for _, super := range a.SuperUsers {
			if i := slices.IndexFunc(body.Users, func(u userBody) bool { return access.UserPrincipal(u.Name) == super }); i >= 0 {
				body.Users[i].Super = true
			} else {
				body.Users = append(body.Users, userBody{Name: super.Name(), Mechanisms: []string{}, Super: true})
			}
		}
	}
	for acl := range rules.ACLs() {
		body.ACLs = append(body.ACLs, aclOf(acl))
	}
	slices.SortFunc(body.ACLs, func(a, b aclBody) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Operation, b.Operation))
	})
	return respondValue(r, body)
}

// seesSuperUsers reports whether the client is an administrator. The list would tell others whose password to guess.
func (h *accessHandler) seesSuperUsers(r *httpserver.Request) bool {
	return h.guard.allows(r, access.Alter, access.TheCluster)
}

// explain says whether a user may do something, and why. Unlike /v1/access it is only a question, so
// the audit log records no refusal.
func (h *accessHandler) explain(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "principal", "operation", "resource", "host")
	if err == nil && (query["principal"] == "" || query["operation"] == "") {
		err = errors.New("ask like ?principal=alice&operation=read&resource=topic:orders")
	}
	if err != nil {
		return badRequest("%v", err)
	}
	operation, resource, err := parseQuestion(query["operation"], query["resource"])
	if err != nil {
		return badRequest("%v", err)
	}
	about := &access.Client{Principal: access.UserPrincipal(strings.TrimPrefix(query["principal"], "User:"))}
	if host := query["host"]; host != "" {
		if _, err := netip.ParseAddr(host); err != nil {
			return badRequest("host %q is not an IP address", truncate(host))
		}
		about.Host = access.CanonicalHost(host)
	}
	authorizer, hidden := h.guard.authorizer(), !h.seesSuperUsers(r)
	if hidden {
		authorizer = new(*authorizer)
		authorizer.SuperUsers = nil
	}
	e := authorizer.Explain(about, operation, resource)
	if hidden && !e.Allowed {
		e.Reason += " A super user would be allowed anyway; seeing who is one takes Alter on the cluster."
	}
	body := explanationBody{Principal: string(about.Principal), Allowed: e.Allowed, Reason: e.Reason, ACLs: []aclBody{}}
	for i := range e.ACLs {
		body.ACLs = append(body.ACLs, aclOf(&e.ACLs[i]))
	}
	return respondValue(r, body)
}
