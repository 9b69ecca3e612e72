package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

// DescribeAcls (key 29), versions 1 to 3.
//
// Behaviour: the ACLs that a filter selects, by resource. ACLs can be set while authentication is off, and count once it is on.
//
// Versions: 2 is flexible; 3 adds users as resources.

func describeACLs(r *request, in *kmsg.DescribeACLsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeACLsResponse)
	out.Resources = []kmsg.DescribeACLsResponseResource{}
	filter := access.ACLFilter{
		Resource: access.ResourceType(in.ResourceType), Pattern: access.PatternType(in.ResourcePatternType), Name: in.ResourceName,
		Principal: in.Principal, Host: in.Host, Operation: access.Operation(in.Operation), Permission: access.Permission(in.PermissionType),
	}
	if err := filter.Check(); err != nil {
		out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
		return out
	}
	type key struct {
		kind    access.ResourceType
		pattern access.PatternType
		name    string
	}
	places := map[key]int{}
	for _, a := range r.broker().View().Access().Matching(&filter) {
		if !r.reserveResponse(len(a.Name) + len(a.Principal) + len(a.Host)) {
			return nil
		}
		at, found := places[key{a.Resource, a.Pattern, a.Name}]
		if !found {
			at = len(out.Resources)
			places[key{a.Resource, a.Pattern, a.Name}] = at
			resource := kmsg.NewDescribeACLsResponseResource()
			resource.ResourceType, resource.ResourceName = kmsg.ACLResourceType(a.Resource), a.Name
			resource.ResourcePatternType = kmsg.ACLResourcePatternType(a.Pattern)
			out.Resources = append(out.Resources, resource)
		}
		acl := kmsg.NewDescribeACLsResponseResourceACL()
		acl.Principal, acl.Host = string(a.Principal), a.Host
		acl.Operation, acl.PermissionType = kmsg.ACLOperation(a.Operation), kmsg.ACLPermissionType(a.Permission)
		out.Resources[at].ACLs = append(out.Resources[at].ACLs, acl)
	}
	return out
}

// CreateAcls (key 30), versions 1 to 3.
//
// Behaviour: adds ACLs; those that are there already stay. One that is invalid is refused, and the others are added.
// Like Kafka, the cluster stores ACLs that no request can match.
//
// Versions: 2 is flexible; 3 adds users as resources.

func createACLs(r *request, in *kmsg.CreateACLsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.CreateACLsResponse)
	var rows []access.Row
	rejections := make([]error, len(in.Creations))
	for i := range in.Creations {
		a := ACLOf(&in.Creations[i])
		if rejections[i] = a.CheckStorable(); rejections[i] == nil {
			rows = append(rows, access.ACLRow(a, false))
		}
	}
	err := r.ensureAccess(rows)
	for i := range in.Creations {
		if rejections[i] == nil {
			rejections[i] = err
		}
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = r.code(rejections[i]), errorMessage(rejections[i])
		out.Results = append(out.Results, result)
	}
	return out
}

// ACLOf returns the ACL that a request creates.
func ACLOf(c *kmsg.CreateACLsRequestCreation) *access.ACL {
	return &access.ACL{
		Resource: access.ResourceType(c.ResourceType), Pattern: access.PatternType(c.ResourcePatternType), Name: c.ResourceName,
		Principal: access.Principal(c.Principal), Host: c.Host, Operation: access.Operation(c.Operation), Permission: access.Permission(c.PermissionType),
	}
}

func (r *request) alterAccess(rows []access.Row) error {
	if len(rows) == 0 {
		return nil
	}
	return r.broker().Metadata().AlterAccess(r.ctx, rows...)
}

// ensureAccess is alterAccess for rows that the cluster may have already. This node may be behind, so
// only a view that the controller has confirmed proves that.
func (r *request) ensureAccess(rows []access.Row) error {
	if len(rows) > 0 && r.broker().View().Access().Has(rows) {
		if view, err := r.broker().Metadata().ConfirmedView(r.ctx); err == nil && view.Access().Has(rows) {
			r.noteUnchanged(wholeRequest{})
			return nil
		}
	}
	return r.alterAccess(rows)
}

// DeleteAcls (key 31), versions 1 to 3.
//
// Behaviour: removes the ACLs that each filter selects, and tells which.
//
// Versions: 2 is flexible; 3 adds users as resources.

func deleteACLs(r *request, in *kmsg.DeleteACLsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DeleteACLsResponse)
	var rows []access.Row
	for i := range in.Filters {
		f := &in.Filters[i]
		filter := access.ACLFilter{
			Resource: access.ResourceType(f.ResourceType), Pattern: access.PatternType(f.ResourcePatternType), Name: f.ResourceName,
			Principal: f.Principal, Host: f.Host, Operation: access.Operation(f.Operation), Permission: access.Permission(f.PermissionType),
		}
		result := kmsg.NewDeleteACLsResponseResult()
		result.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
		if err := filter.Check(); err != nil {
			result.ErrorCode, result.ErrorMessage = r.code(err), errorMessage(err)
			out.Results = append(out.Results, result)
			continue
		}
		for _, a := range r.broker().View().Access().Matching(&filter) {
			if !r.reserveResponse(len(a.Name) + len(a.Principal) + len(a.Host)) {
				return nil
			}
			rows = append(rows, access.ACLRow(a, true))
			m := kmsg.NewDeleteACLsResponseResultMatchingACL()
			m.ResourceType, m.ResourceName, m.ResourcePatternType = kmsg.ACLResourceType(a.Resource), a.Name, kmsg.ACLResourcePatternType(a.Pattern)
			m.Principal, m.Host, m.Operation, m.PermissionType = string(a.Principal), a.Host, kmsg.ACLOperation(a.Operation), kmsg.ACLPermissionType(a.Permission)
			result.MatchingACLs = append(result.MatchingACLs, m)
		}
		out.Results = append(out.Results, result)
	}
	if err := r.alterAccess(rows); err != nil {
		for i := range out.Results {
			if result := &out.Results[i]; result.ErrorCode == 0 {
				result.ErrorCode, result.ErrorMessage = r.code(err), errorMessage(err)
				result.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
			}
		}
	}
	return out
}

// allowsSecurity reports whether the client may see or change who may do what. Without authentication, and
// while a cluster changes over, those who have not logged in may only from the machine itself: else anybody could give themselves access for later.
func (r *request) allowsSecurity(o access.Operation) bool {
	if r.connection.server.config.Access == nil {
		return (&access.Client{Host: access.CanonicalHost(r.connection.remoteHost()[1:])}).IsLocal()
	}
	c := &r.connection.client
	if c.Principal == access.Anonymous && !c.IsLocal() {
		r.connection.server.config.Access.Denied(c, r.apiName(), o, access.TheCluster)
		return false
	}
	return r.allowsCluster(o)
}

func guardDescribeACLs(r *request, in *kmsg.DescribeACLsRequest, next func() *kmsg.DescribeACLsResponse) *kmsg.DescribeACLsResponse {
	if r.allowsSecurity(access.Describe) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.DescribeACLsResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	out.Resources = []kmsg.DescribeACLsResponseResource{}
	return out
}

func guardCreateACLs(r *request, in *kmsg.CreateACLsRequest, next func() *kmsg.CreateACLsResponse) *kmsg.CreateACLsResponse {
	if r.allowsSecurity(access.Alter) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.CreateACLsResponse)
	for range in.Creations {
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
		out.Results = append(out.Results, result)
	}
	return out
}

func guardDeleteACLs(r *request, in *kmsg.DeleteACLsRequest, next func() *kmsg.DeleteACLsResponse) *kmsg.DeleteACLsResponse {
	if r.allowsSecurity(access.Alter) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.DeleteACLsResponse)
	for range in.Filters {
		result := kmsg.NewDeleteACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
		result.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
		out.Results = append(out.Results, result)
	}
	return out
}
