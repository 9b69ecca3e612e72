package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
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

// aclFlags are the flags by which ACLs are described.
type aclFlags struct {
	*globalFlags
	topic, group, transactionalID string
	cluster                       bool
	host                          string
}

// An aclResource is what an ACL is about.
type aclResource struct {
	kind    kmsg.ACLResourceType
	name    string
	pattern kmsg.ACLResourcePatternType
}

func (c *aclFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&c.topic, "topic", "", "the `name` of a topic, including its streams; shop-* matches a prefix")
	flags.StringVar(&c.group, "group", "", "the `name` of a consumer group; a trailing * matches a prefix")
	flags.StringVar(&c.transactionalID, "transactional-id", "", "a transactional `id`; a trailing * matches a prefix")
	flags.BoolVar(&c.cluster, "cluster", false, "the cluster itself")
	flags.StringVar(&c.host, "host", "", "apply only to clients at this IP `address`")
}

// resources returns what the flags name. A star at the end of a longer name makes it a prefix.
func (c *aclFlags) resources() []aclResource {
	var all []aclResource
	for _, r := range []aclResource{
		{kind: kmsg.ACLResourceTypeTopic, name: c.topic},
		{kind: kmsg.ACLResourceTypeGroup, name: c.group},
		{kind: kmsg.ACLResourceTypeTransactionalId, name: c.transactionalID},
	} {
		if r.name == "" {
			continue
		}
		r.pattern = kmsg.ACLResourcePatternTypeLiteral
		if prefix, ok := strings.CutSuffix(r.name, "*"); ok && prefix != "" {
			r.name, r.pattern = prefix, kmsg.ACLResourcePatternTypePrefixed
		}
		all = append(all, r)
	}
	if c.cluster {
		all = append(all, aclResource{kmsg.ACLResourceTypeCluster, "kafka-cluster", kmsg.ACLResourcePatternTypeLiteral})
	}
	return all
}

// filter returns the only resource that the flags name; nil if there is none.
func (c *aclFlags) filter() (*aclResource, error) {
	switch all := c.resources(); len(all) {
	case 0:
		return nil, nil //nolint:nilnil // all resources
	case 1:
		return &all[0], nil
	default:
		return nil, command.Usagef("--topic, --group, --transactional-id and --cluster exclude each other; give one")
	}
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

func principalOf(user string) string {
	if strings.Contains(user, ":") {
		return user
	}
	return "User:" + user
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
	resources := c.resources()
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
	for _, r := range resources {
		for _, operation := range parsed {
			acl := kmsg.NewCreateACLsRequestCreation()
			acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = r.kind, r.name, r.pattern
			acl.Principal, acl.Host, acl.Operation, acl.PermissionType = principalOf(user), cmp.Or(c.host, "*"), operation, permission
			request.Creations = append(request.Creations, acl)
			rules = append(rules, aclRule{
				permission.String(), acl.Principal, acl.Host, operation.String(), r.kind.String(), r.name, r.pattern.String(),
			})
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
	var failed command.Failures
	for i := range response.Results {
		if err := kafkaError(response.Results[i].ErrorCode, response.Results[i].ErrorMessage); err != nil {
			failed = append(failed, fmt.Errorf("ACL of %s for %s %s: %w", rules[i].Operation, rules[i].Resource, rules[i].Name, err))
			continue
		}
		created = append(created, rules[i])
	}
	return c.printSome(len(created), failed, created, aclTable(created))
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
	resource, err := c.filter()
	if err != nil {
		return err
	}
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType, request.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	request.Operation, request.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	if resource != nil {
		request.ResourceType, request.ResourceName, request.ResourcePatternType = resource.kind, &resource.name, kmsg.ACLResourcePatternTypeMatch
	}
	for _, user := range users {
		request.Principal = new(principalOf(user))
	}
	if c.host != "" {
		request.Host = &c.host
	}
	cl, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	response, err := request.RequestWith(ctx, cl)
	if err == nil {
		err = kafkaError(response.ErrorCode, response.ErrorMessage)
	}
	if err != nil {
		return fmt.Errorf("list ACLs: %w", err)
	}
	rules := []aclRule{}
	for i := range response.Resources {
		r := &response.Resources[i]
		for _, a := range r.ACLs {
			rules = append(rules, aclRule{
				a.PermissionType.String(), a.Principal, a.Host, a.Operation.String(), r.ResourceType.String(), r.ResourceName, r.ResourcePatternType.String(),
			})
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
		Long:  "Delete a user's ACLs, optionally only for one resource or for some operations.",
		Example: `  stela acl delete alice --topic orders
  stela acl delete alice write --topic 'shop-*'`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.remove(cmd.Context(), args[0], args[1:]) },
	}
	c.add(cmd)
	return cmd
}

func (c *aclFlags) remove(ctx context.Context, user string, operations []string) error {
	resource, err := c.filter()
	if err != nil {
		return err
	}
	parsed, err := parseOperations(operations)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrDeleteACLsRequest()
	filter := kmsg.NewDeleteACLsRequestFilter()
	filter.ResourceType, filter.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	filter.Operation, filter.PermissionType, filter.Principal = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny, new(principalOf(user))
	if resource != nil {
		filter.ResourceType, filter.ResourceName, filter.ResourcePatternType = resource.kind, &resource.name, resource.pattern
	}
	if c.host != "" {
		filter.Host = &c.host
	}
	request.Filters = append(request.Filters, filter)
	for i, operation := range parsed {
		if i > 0 {
			request.Filters = append(request.Filters, filter)
		}
		request.Filters[i].Operation = operation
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
		return command.WithHint(fmt.Errorf("%s has no such ACL", principalOf(user)), "see 'stela acl list %s'", principalOf(user))
	}
	return c.print(rules, aclTable(rules))
}
