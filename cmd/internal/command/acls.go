package command

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An ACLResource is what an ACL is about.
type ACLResource struct {
	Kind    kmsg.ACLResourceType
	Name    string
	Pattern kmsg.ACLResourcePatternType
}

// An ACL allows or denies one operation on a resource.
type ACL struct {
	ACLResource
	Principal, Host string
	Operation       kmsg.ACLOperation
	Permission      kmsg.ACLPermissionType
}

// Creation returns the ACL as a part of a request.
func (a ACL) Creation() kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType: a.Kind, ResourceName: a.Name, ResourcePatternType: a.Pattern,
		Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission,
	}
}

// An ACLFilter selects ACLs. A nil field matches everything.
type ACLFilter = kmsg.DeleteACLsRequestFilter

// AnyResource matches every resource in a filter.
var AnyResource = ACLResource{Kind: kmsg.ACLResourceTypeAny, Pattern: kmsg.ACLResourcePatternTypeAny}

// Filter selects all ACLs of the resource.
func (r ACLResource) Filter() ACLFilter {
	filter := ACLFilter{ResourceType: r.Kind, ResourcePatternType: r.Pattern, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	if r != AnyResource {
		filter.ResourceName = &r.Name
	}
	return filter
}

// CreateACLs returns the outcome for each ACL, or the error of the whole request.
func CreateACLs(ctx context.Context, cl *kgo.Client, acls []ACL) (outcomes []error, err error) {
	request := kmsg.NewPtrCreateACLsRequest()
	for _, a := range acls {
		request.Creations = append(request.Creations, a.Creation())
	}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	for _, result := range response.Results {
		outcomes = append(outcomes, ResponseError(result.ErrorCode, result.ErrorMessage))
	}
	return outcomes, nil
}

// ListACLs returns the ACLs that match any of the filters, each once.
func ListACLs(ctx context.Context, cl *kgo.Client, filters []ACLFilter) ([]ACL, error) {
	var acls []ACL
	seen := map[ACL]bool{}
	for _, f := range filters {
		request := kmsg.NewPtrDescribeACLsRequest()
		request.ResourceType, request.ResourceName, request.ResourcePatternType = f.ResourceType, f.ResourceName, f.ResourcePatternType
		request.Principal, request.Host, request.Operation, request.PermissionType = f.Principal, f.Host, f.Operation, f.PermissionType
		response, err := request.RequestWith(ctx, cl)
		if err == nil {
			err = ResponseError(response.ErrorCode, response.ErrorMessage)
		}
		if err != nil {
			return nil, err
		}
		for _, r := range response.Resources {
			for _, a := range r.ACLs {
				acl := ACL{ACLResource{r.ResourceType, r.ResourceName, r.ResourcePatternType}, a.Principal, a.Host, a.Operation, a.PermissionType}
				if !seen[acl] {
					acls, seen[acl] = append(acls, acl), true
				}
			}
		}
	}
	return acls, nil
}

// DeleteACLs returns the ACLs that it deleted, and the outcome for each filter or the whole request.
func DeleteACLs(ctx context.Context, cl *kgo.Client, filters []ACLFilter) (deleted []ACL, outcomes []error) {
	request := kmsg.NewPtrDeleteACLsRequest()
	request.Filters = filters
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil, []error{err}
	}
	for _, result := range response.Results {
		outcomes = append(outcomes, ResponseError(result.ErrorCode, result.ErrorMessage))
		for _, a := range result.MatchingACLs {
			deleted = append(deleted, ACL{ACLResource{a.ResourceType, a.ResourceName, a.ResourcePatternType}, a.Principal, a.Host, a.Operation, a.PermissionType})
		}
	}
	return deleted, outcomes
}
