package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/access"
)

func newACL(g *globalFlags) *cobra.Command {
	return newParentCommand("acl", "Manage user permissions", newACLChange(g, false), newACLChange(g, true), newACLList(g), newACLDelete(g))
}

// An aclRule is one ACL, or what some have in common: then empty fields match all.
type aclRule struct {
	Permission string `json:"permission"`
	Principal  string `json:"principal"`
	Host       string `json:"host"`
	Operation  string `json:"operation"`
	Resource   string `json:"resource"`
	Name       string `json:"name"`
	Pattern    string `json:"pattern"`
}

// parseOperations parses operations as Kafka names them.
func parseOperations(texts []string) ([]kmsg.ACLOperation, error) {
	all := make([]kmsg.ACLOperation, len(texts))
	for i, text := range texts {
		operation, err := kmsg.ParseACLOperation(text)
		if err != nil || operation <= kmsg.ACLOperationAny {
			return nil, command.Usagef("unknown operation %q; see 'stela acl allow --help'", text)
		}
		all[i] = operation
	}
	return all, nil
}

func newACLChange(g *globalFlags, deny bool) *cobra.Command {
	c := &aclFlags{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "allow USER OPERATION...",
		Short: "Grant permissions to a user",
		Long: `Grant permissions to a user. The operations are Kafka's: read, write, create,
delete, alter, describe, describe-configs, alter-configs, idempotent-write or
all. Read, write, delete and alter each imply describe. A consumer needs read on
its topic and on its group. The user * matches every user.`,
		Example: `  stela acl allow alice read --topic orders --group billing
  stela acl allow bob read write create --topic 'shop-*'`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.change(cmd.Context(), args[0], args[1:], deny)
		},
	}
	if deny {
		cmd.Use, cmd.Short = "deny USER OPERATION...", "Deny permissions to a user, overriding other ACLs"
		cmd.Long = "Deny permissions to a user. A deny takes precedence over any allow."
		cmd.Example = "  stela acl deny alice all --topic salaries"
	}
	c.add(cmd)
	return cmd
}

func (c *aclFlags) change(ctx context.Context, user string, operations []string, deny bool) error {
	resources, hosts, err := c.rule(user)
	if err != nil {
		return err
	}
	if len(resources) == 0 {
		return command.Usagef("say for what: --topic, --group, --transactional-id or --cluster")
	}
	parsed, err := parseOperations(operations)
	if err != nil {
		return err
	}
	permission := kmsg.ACLPermissionTypeAllow
	if deny {
		permission = kmsg.ACLPermissionTypeDeny
	}
	request := kmsg.NewPtrCreateACLsRequest()
	var rules []aclRule
	var failed command.Failures
	for _, r := range resources {
		for _, operation := range parsed {
			for _, host := range hosts {
				acl := kmsg.NewCreateACLsRequestCreation()
				acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = r.kind, r.name, r.pattern
				acl.Principal, acl.Host, acl.Operation, acl.PermissionType = principalOf(user), host, operation, permission
				if err := checkACL(&acl); err != nil {
					failed = append(failed, fmt.Errorf("ACL of %s for %s %s: %w", operation, r.kind, r.name, err))
					continue
				}
				request.Creations = append(request.Creations, acl)
				rules = append(rules, aclRule{
					permission.String(), acl.Principal, acl.Host, operation.String(), r.kind.String(), r.name, r.pattern.String(),
				})
			}
		}
	}
	cl, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return fmt.Errorf("create ACLs: %w", err)
	}
	var created []aclRule
	for i := range response.Results {
		if err := kafkaError(response.Results[i].ErrorCode, response.Results[i].ErrorMessage); err != nil {
			failed = append(failed, fmt.Errorf("ACL of %s for %s %s: %w", rules[i].Operation, rules[i].Resource, rules[i].Name, err))
			continue
		}
		created = append(created, rules[i])
	}
	return c.printSome(len(created), failed, created, aclTable(created))
}

// checkACL rejects an ACL that no request could match. Like Kafka, a node would store it.
func checkACL(c *kmsg.CreateACLsRequestCreation) error {
	acl := access.ACL{
		Resource: access.ResourceType(c.ResourceType), Pattern: access.PatternType(c.ResourcePatternType), Name: c.ResourceName,
		Principal: access.Principal(c.Principal), Host: c.Host, Operation: access.Operation(c.Operation), Permission: access.Permission(c.PermissionType),
	}
	return acl.Check()
}

func aclTable(rules []aclRule) *command.Table {
	table := &command.Table{Header: []string{"PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "HOST"}}
	for _, r := range rules {
		name := r.Name
		if r.Pattern == kmsg.ACLResourcePatternTypePrefixed.String() {
			name += "*"
		}
		table.Add(r.Permission, r.Principal, r.Operation, r.Resource, name, r.Host)
	}
	return table
}

// kafkaError returns the error of a response's code, with the text that came with it.
func kafkaError(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err != nil && message != nil {
		return fmt.Errorf("%s: %w", *message, err)
	}
	return err
}

func newACLList(g *globalFlags) *cobra.Command {
	c := &aclFlags{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "list [USER]",
		Short: "List ACLs",
		Long:  "List ACLs, optionally filtered by user or by resource.",
		Example: `  stela acl list
  stela acl list alice --topic orders`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.list(cmd.Context(), args) },
	}
	c.add(cmd)
	return cmd
}

func (c *aclFlags) list(ctx context.Context, users []string) error {
	filters := c.filters()
	cl, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	rules, seen := []aclRule{}, map[aclRule]bool{}
	for _, filter := range filters {
		request := kmsg.NewPtrDescribeACLsRequest()
		request.ResourceType, request.ResourceName, request.ResourcePatternType = filter.ResourceType, filter.ResourceName, filter.ResourcePatternType
		request.Host, request.Operation, request.PermissionType = filter.Host, filter.Operation, filter.PermissionType
		if request.ResourceName != nil {
			request.ResourcePatternType = kmsg.ACLResourcePatternTypeMatch
		}
		for _, user := range users {
			request.Principal = new(principalOf(user))
		}
		response, err := request.RequestWith(ctx, cl)
		if err == nil {
			err = kafkaError(response.ErrorCode, response.ErrorMessage)
		}
		if err != nil {
			return fmt.Errorf("list ACLs: %w", err)
		}
		for i := range response.Resources {
			r := &response.Resources[i]
			for _, a := range r.ACLs {
				rule := aclRule{
					a.PermissionType.String(), a.Principal, a.Host, a.Operation.String(), r.ResourceType.String(), r.ResourceName, r.ResourcePatternType.String(),
				}
				if !seen[rule] {
					rules, seen[rule] = append(rules, rule), true
				}
			}
		}
	}
	// Other tools may have stored ACLs for any principal, so it is checked only if none was found.
	if len(rules) == 0 && len(users) > 0 {
		if err := command.CheckPrincipal(principalOf(users[0])); err != nil {
			return err
		}
	}
	slices.SortFunc(rules, func(a, b aclRule) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Operation, b.Operation))
	})
	return c.print(rules, aclTable(rules))
}

func newACLDelete(g *globalFlags) *cobra.Command {
	c := &aclFlags{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "delete USER [OPERATION...]",
		Short: "Delete a user's ACLs",
		Long:  "Delete a user's ACLs, optionally only for some resources or for some operations.",
		Example: `  stela acl delete alice --topic orders
  stela acl delete alice write --topic 'shop-*'`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.remove(cmd.Context(), args[0], args[1:]) },
	}
	c.add(cmd)
	return cmd
}

func (c *aclFlags) remove(ctx context.Context, user string, operations []string) error {
	filters := c.filters()
	parsed, err := parseOperations(operations)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrDeleteACLsRequest()
	if len(parsed) == 0 {
		parsed = []kmsg.ACLOperation{kmsg.ACLOperationAny}
	}
	for _, filter := range filters {
		for _, operation := range parsed {
			filter.Principal, filter.Operation = new(principalOf(user)), operation
			request.Filters = append(request.Filters, filter)
		}
	}
	cl, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return fmt.Errorf("delete ACLs: %w", err)
	}
	rules := []aclRule{}
	for i := range response.Results {
		result := &response.Results[i]
		err = errors.Join(err, kafkaError(result.ErrorCode, result.ErrorMessage))
		for _, a := range result.MatchingACLs {
			rules = append(rules, aclRule{
				a.PermissionType.String(), a.Principal, a.Host, a.Operation.String(), a.ResourceType.String(), a.ResourceName, a.ResourcePatternType.String(),
			})
		}
	}
	if err != nil {
		return fmt.Errorf("delete ACLs: %w", err)
	}
	if len(rules) == 0 {
		return command.WithHint(fmt.Errorf("there is no such ACL for %s", principalOf(user)), "see 'stela acl list %s'", principalOf(user))
	}
	var failed command.Failures
	for _, filter := range filters {
		if name := filter.ResourceName; name != nil && !slices.ContainsFunc(rules, func(r aclRule) bool { return r.Name == *name }) {
			failed = append(failed, fmt.Errorf("there is no such ACL for %s %s", filter.ResourceType, *name))
		}
	}
	return c.printSome(len(rules), failed, rules, aclTable(rules))
}
