package scripts

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

var aclsScript = script{
	name: "kafka-acls", summary: "list, add and remove ACLs",
	options: slices.Concat(connectionOptions, []option{
		{name: "list", help: "list the ACLs of resources, or all"},
		{name: "add", help: "add ACLs"},
		{name: "remove", help: "remove ACLs"},
		{name: "topic", value: "TOPIC", repeatable: true, help: "a topic; * is all; may be repeated, as the following"},
		{name: "group", value: "GROUP", repeatable: true, help: "a consumer group"},
		{name: "transactional-id", value: "ID", repeatable: true, help: "a transactional id"},
		{name: "delegation-token", value: "ID", repeatable: true, help: "a delegation token"},
		{name: "user-principal", value: "USER", repeatable: true, help: "a user whose tokens others may manage"},
		{name: "cluster", help: "the cluster"},
		{name: "resource-pattern-type", value: "TYPE", help: "literal (the default) or prefixed; to list and remove also any or match"},
		{name: "allow-principal", value: "User:NAME", repeatable: true, help: "whom to allow it; User:* is everybody"},
		{name: "deny-principal", value: "User:NAME", repeatable: true, help: "whom to deny it, whatever is allowed"},
		{name: "allow-host", value: "ADDRESS", repeatable: true, help: "only from there"},
		{name: "deny-host", value: "ADDRESS", repeatable: true, help: "only from there"},
		{name: "operation", value: "OPERATION", repeatable: true, help: "Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, ClusterAction, IdempotentWrite, CreateTokens, DescribeTokens or All (the default)"},
		{name: "producer", help: "what a producer needs"},
		{name: "idempotent", help: "with --producer: also IdempotentWrite for the cluster"},
		{name: "consumer", help: "what a consumer needs"},
		{name: "principal", value: "User:NAME", repeatable: true, help: "list only the ACLs of this user"},
		{name: "force", help: "remove without asking"},
	}),
	run: runACLs,
}

// An aclResource is what ACLs are for.
type aclResource struct {
	kind    kmsg.ACLResourceType
	name    string
	pattern kmsg.ACLResourcePatternType
}

func (r aclResource) String() string {
	return fmt.Sprintf("ResourcePattern(resourceType=%s, name=%s, patternType=%s)", r.kind, command.Escape(r.name), r.pattern)
}

// An aclEntry is what an ACL allows or denies.
type aclEntry struct {
	principal, host string
	operation       kmsg.ACLOperation
	permission      kmsg.ACLPermissionType
}

func (e aclEntry) String() string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%s)", command.Escape(e.principal), command.Escape(e.host), e.operation, e.permission)
}

// aclSet has the ACLs of some resources.
type aclSet struct {
	resource aclResource
	entries  []aclEntry
}

func runACLs(ctx context.Context, c *call) error {
	action, err := c.action("list", "add", "remove")
	if err != nil {
		return err
	}
	switch {
	case c.has("idempotent") && !c.has("producer"):
		return command.Usagef("--idempotent needs --producer")
	case c.has("principal") && action != "list":
		return command.Usagef("--principal is for --list; say whose ACLs with --allow-principal or --deny-principal")
	case c.has("allow-host") && !c.has("allow-principal"):
		return command.Usagef("--allow-host needs --allow-principal")
	case c.has("deny-host") && !c.has("deny-principal"):
		return command.Usagef("--deny-host needs --deny-principal")
	case action == "remove" && (c.has("operation") || c.has("producer") || c.has("consumer")) && !c.has("allow-principal") && !c.has("deny-principal"):
		return command.Usagef("--operation, --producer and --consumer need --allow-principal or --deny-principal; without any of these, --remove takes all ACLs of the resource")
	}
	resources, err := c.aclResources()
	if err != nil {
		return err
	}
	var sets []aclSet
	if action != "list" {
		if len(resources) == 0 {
			return command.Usagef("give at least one resource: --topic, --group, --cluster, --transactional-id or --delegation-token")
		}
		if sets, err = c.aclSets(resources); err != nil {
			return err
		}
	}
	if action == "add" {
		if len(sets[0].entries) == 0 {
			return command.Usagef("--add needs --allow-principal or --deny-principal")
		}
		if p := resources[0].pattern; p != kmsg.ACLResourcePatternTypeLiteral && p != kmsg.ACLResourcePatternTypePrefixed {
			return command.Usagef("--resource-pattern-type must be literal or prefixed to add ACLs")
		}
		if err := checkACLNames(sets); err != nil {
			return err
		}
	}
	settings, err := readProperties(c.text("command-config"), nil)
	if err != nil {
		return err
	}
	cl, err := c.connect(ctx, settings)
	if err != nil {
		return err
	}
	defer cl.Close()
	switch action {
	case "add":
		return c.addACLs(ctx, cl, sets)
	case "remove":
		return c.removeACLs(ctx, cl, sets)
	default:
		return c.listACLs(ctx, cl, resources)
	}
}

// checkACLNames returns an error for an ACL that could never match.
func checkACLNames(sets []aclSet) error {
	for _, set := range sets {
		if r := set.resource; r.kind == kmsg.ACLResourceTypeTopic {
			if err := command.CheckACLTopic(r.name, r.pattern == kmsg.ACLResourcePatternTypePrefixed); err != nil {
				return err
			}
		}
		for _, e := range set.entries {
			if err := command.CheckPrincipal(e.principal); err != nil {
				return err
			}
		}
	}
	return nil
}

// aclResources returns the resources that the options name.
func (c *call) aclResources() ([]aclResource, error) {
	pattern := kmsg.ACLResourcePatternTypeLiteral
	if c.has("resource-pattern-type") {
		var err error
		if pattern, err = kmsg.ParseACLResourcePatternType(c.text("resource-pattern-type")); err != nil {
			return nil, command.Usagef("--resource-pattern-type is %q; use literal, prefixed, any or match", c.text("resource-pattern-type"))
		}
	}
	var all []aclResource
	for _, kind := range []struct {
		option string
		kind   kmsg.ACLResourceType
	}{
		{"topic", kmsg.ACLResourceTypeTopic},
		{"group", kmsg.ACLResourceTypeGroup},
		{"transactional-id", kmsg.ACLResourceTypeTransactionalId},
		{"delegation-token", kmsg.ACLResourceTypeDelegationToken},
		{"user-principal", kmsg.ACLResourceTypeUser},
	} {
		for _, name := range c.texts(kind.option) {
			all = append(all, aclResource{kind.kind, strings.TrimSpace(name), pattern})
		}
	}
	if c.has("cluster") || c.has("idempotent") {
		all = append(all, clusterResource)
	}
	return all, nil
}

var clusterResource = aclResource{kmsg.ACLResourceTypeCluster, "kafka-cluster", kmsg.ACLResourcePatternTypeLiteral}

// aclSets returns the ACLs that the options describe for each resource.
func (c *call) aclSets(resources []aclResource) ([]aclSet, error) {
	producer, consumer := c.has("producer"), c.has("consumer")
	var operations []kmsg.ACLOperation
	for _, text := range c.texts("operation") {
		operation, err := kmsg.ParseACLOperation(text)
		if err != nil || operation <= kmsg.ACLOperationAny {
			return nil, command.Usagef("--operation is %q; see the help for all", text)
		}
		operations = append(operations, operation)
	}
	switch {
	case (producer || consumer) && (len(operations) > 0 || c.has("deny-principal")):
		return nil, command.Usagef("--producer and --consumer need no --operation, and deny nothing")
	case producer && !c.has("topic"), consumer && (!c.has("topic") || !c.has("group")):
		return nil, command.Usagef("--producer needs --topic, --consumer needs --topic and --group")
	case len(operations) == 0:
		operations = []kmsg.ACLOperation{kmsg.ACLOperationAll}
	}
	var sets []aclSet
	for _, r := range resources {
		needed := operations
		if producer || consumer {
			needed = roleOperations(r.kind, producer, consumer)
		}
		if len(needed) > 0 {
			sets = append(sets, aclSet{r, c.aclEntries(needed)})
		}
	}
	return sets, nil
}

// roleOperations returns what producers and consumers need to do with a resource.
func roleOperations(kind kmsg.ACLResourceType, producer, consumer bool) []kmsg.ACLOperation {
	const write, describe, create, read = kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe, kmsg.ACLOperationCreate, kmsg.ACLOperationRead
	var needed []kmsg.ACLOperation
	switch {
	case kind == kmsg.ACLResourceTypeTopic:
		if producer {
			needed = append(needed, write, describe, create)
		}
		if consumer {
			needed = append(needed, read, describe)
		}
	case kind == kmsg.ACLResourceTypeTransactionalId && producer:
		needed = []kmsg.ACLOperation{write, describe}
	case kind == kmsg.ACLResourceTypeCluster && producer:
		needed = []kmsg.ACLOperation{kmsg.ACLOperationIdempotentWrite}
	case kind == kmsg.ACLResourceTypeGroup && consumer:
		needed = []kmsg.ACLOperation{read}
	}
	slices.Sort(needed)
	return slices.Compact(needed)
}

func (c *call) aclEntries(operations []kmsg.ACLOperation) []aclEntry {
	var entries []aclEntry
	for _, side := range []struct {
		permission       kmsg.ACLPermissionType
		principals, host string
	}{{kmsg.ACLPermissionTypeAllow, "allow-principal", "allow-host"}, {kmsg.ACLPermissionTypeDeny, "deny-principal", "deny-host"}} {
		hosts := c.texts(side.host)
		if len(hosts) == 0 {
			hosts = []string{"*"}
		}
		for _, principal := range c.texts(side.principals) {
			for _, host := range hosts {
				for _, operation := range operations {
					entries = append(entries, aclEntry{strings.TrimSpace(principal), host, operation, side.permission})
				}
			}
		}
	}
	return entries
}

func (c *call) printACLs(title string, set aclSet) {
	lines := make([]string, len(set.entries))
	for i, e := range set.entries {
		lines[i] = "\t" + e.String()
	}
	fmt.Fprintf(c.out, "%s `%s`:\n%s\n\n", title, set.resource, strings.Join(lines, "\n"))
}

func (c *call) addACLs(ctx context.Context, cl *kgo.Client, sets []aclSet) error {
	for _, set := range sets {
		c.printACLs("Adding ACLs for resource", set)
		request := kmsg.NewPtrCreateACLsRequest()
		for _, e := range set.entries {
			acl := kmsg.NewCreateACLsRequestCreation()
			acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = set.resource.kind, set.resource.name, set.resource.pattern
			acl.Principal, acl.Host, acl.Operation, acl.PermissionType = e.principal, e.host, e.operation, e.permission
			request.Creations = append(request.Creations, acl)
		}
		response, err := request.RequestWith(ctx, cl)
		if err != nil {
			return fmt.Errorf("add ACLs: %w", err)
		}
		for _, result := range response.Results {
			if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
				return fmt.Errorf("add ACLs: %w", withMessage(err, textOrEmpty(result.ErrorMessage)))
			}
		}
	}
	return nil
}

func (c *call) removeACLs(ctx context.Context, cl *kgo.Client, sets []aclSet) error {
	answers := bufio.NewReader(c.in)
	for _, set := range sets {
		if !c.has("force") {
			what := "all ACLs"
			if len(set.entries) > 0 {
				texts := make([]string, len(set.entries))
				for i, e := range set.entries {
					texts[i] = e.String()
				}
				what = "ACLs " + strings.Join(texts, ", ")
			}
			fmt.Fprintf(c.err, "Are you sure you want to remove %s from resource filter `%s`? (y/n)\n", what, set.resource)
			answer, err := answers.ReadString('\n')
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if !strings.EqualFold(strings.TrimSpace(answer), "y") {
				continue
			}
		}
		request := kmsg.NewPtrDeleteACLsRequest()
		filter := func(e aclEntry) {
			f := kmsg.NewDeleteACLsRequestFilter()
			f.ResourceType, f.ResourceName, f.ResourcePatternType = set.resource.kind, &set.resource.name, set.resource.pattern
			f.Operation, f.PermissionType = cmp.Or(e.operation, kmsg.ACLOperationAny), cmp.Or(e.permission, kmsg.ACLPermissionTypeAny)
			if e.principal != "" {
				f.Principal, f.Host = &e.principal, &e.host
			}
			request.Filters = append(request.Filters, f)
		}
		for _, e := range set.entries {
			filter(e)
		}
		if len(set.entries) == 0 {
			filter(aclEntry{})
		}
		response, err := request.RequestWith(ctx, cl)
		if err != nil {
			return fmt.Errorf("remove ACLs: %w", err)
		}
		for _, result := range response.Results {
			if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
				return fmt.Errorf("remove ACLs: %w", withMessage(err, textOrEmpty(result.ErrorMessage)))
			}
		}
	}
	return nil
}

func (c *call) listACLs(ctx context.Context, cl *kgo.Client, resources []aclResource) error {
	if len(resources) == 0 {
		resources = []aclResource{{kind: kmsg.ACLResourceTypeAny, pattern: kmsg.ACLResourcePatternTypeAny}}
	}
	var sets []aclSet
	for _, r := range resources {
		request := kmsg.NewPtrDescribeACLsRequest()
		request.ResourceType, request.ResourcePatternType = r.kind, r.pattern
		request.Operation, request.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		if r.kind != kmsg.ACLResourceTypeAny {
			request.ResourceName = &r.name
		}
		response, err := request.RequestWith(ctx, cl)
		if err == nil {
			err = withMessage(kerr.ErrorForCode(response.ErrorCode), textOrEmpty(response.ErrorMessage))
		}
		if err != nil {
			return fmt.Errorf("list ACLs: %w", err)
		}
		for _, found := range response.Resources {
			set := aclSet{resource: aclResource{found.ResourceType, found.ResourceName, found.ResourcePatternType}}
			for _, acl := range found.ACLs {
				set.entries = append(set.entries, aclEntry{acl.Principal, acl.Host, acl.Operation, acl.PermissionType})
			}
			if !slices.ContainsFunc(sets, func(s aclSet) bool { return s.resource == set.resource }) {
				sets = append(sets, set)
			}
		}
	}
	if !c.has("principal") {
		for _, set := range sets {
			c.printACLs("Current ACLs for resource", set)
		}
		return nil
	}
	for _, principal := range c.texts("principal") {
		fmt.Fprintf(c.out, "ACLs for principal `%s`\n", principal)
		for _, set := range sets {
			set.entries = slices.DeleteFunc(slices.Clone(set.entries), func(e aclEntry) bool { return e.principal != principal })
			if len(set.entries) > 0 {
				c.printACLs("Current ACLs for resource", set)
			}
		}
	}
	return nil
}
