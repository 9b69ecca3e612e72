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

func formatResource(r command.ACLResource) string {
	return fmt.Sprintf("ResourcePattern(resourceType=%s, name=%s, patternType=%s)", r.Kind, command.Escape(r.Name), r.Pattern)
}

func formatACLs(acls []command.ACL, separator string) string {
	texts := make([]string, len(acls))
	for i, a := range acls {
		texts[i] = fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%s)", command.Escape(a.Principal), command.Escape(a.Host), a.Operation, a.Permission)
	}
	return strings.Join(texts, separator)
}

// aclSet has the ACLs of one resource.
type aclSet struct {
	resource command.ACLResource
	entries  []command.ACL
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
		if p := resources[0].Pattern; p != kmsg.ACLResourcePatternTypeLiteral && p != kmsg.ACLResourcePatternTypePrefixed {
			return command.Usagef("--resource-pattern-type must be literal or prefixed to add ACLs")
		}
		if err := checkACLNames(sets); err != nil {
			return err
		}
	}
	cl, err := c.client(ctx)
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
		if r := set.resource; r.Kind == kmsg.ACLResourceTypeTopic {
			if err := command.CheckACLTopic(r.Name, r.Pattern == kmsg.ACLResourcePatternTypePrefixed); err != nil {
				return err
			}
		}
		for _, e := range set.entries {
			if err := command.CheckPrincipal(e.Principal); err != nil {
				return err
			}
		}
	}
	return nil
}

// aclResources returns the resources that the options name.
func (c *call) aclResources() ([]command.ACLResource, error) {
	pattern := kmsg.ACLResourcePatternTypeLiteral
	if c.has("resource-pattern-type") {
		var err error
		if pattern, err = kmsg.ParseACLResourcePatternType(c.text("resource-pattern-type")); err != nil {
			return nil, command.Usagef("--resource-pattern-type is %q; use literal, prefixed, any or match", c.text("resource-pattern-type"))
		}
	}
	var all []command.ACLResource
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
			all = append(all, command.ACLResource{Kind: kind.kind, Name: strings.TrimSpace(name), Pattern: pattern})
		}
	}
	if c.has("cluster") || c.has("idempotent") {
		all = append(all, clusterResource)
	}
	return all, nil
}

var clusterResource = command.ACLResource{Kind: kmsg.ACLResourceTypeCluster, Name: "kafka-cluster", Pattern: kmsg.ACLResourcePatternTypeLiteral}

// aclSets returns the ACLs that the options describe for each resource.
func (c *call) aclSets(resources []command.ACLResource) ([]aclSet, error) {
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
			needed = roleOperations(r.Kind, producer, consumer)
		}
		if len(needed) > 0 {
			sets = append(sets, aclSet{r, c.aclEntries(r, needed)})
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

func (c *call) aclEntries(r command.ACLResource, operations []kmsg.ACLOperation) []command.ACL {
	var entries []command.ACL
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
					entries = append(entries, command.ACL{ACLResource: r, Principal: strings.TrimSpace(principal), Host: host, Operation: operation, Permission: side.permission})
				}
			}
		}
	}
	return entries
}

func (c *call) printACLs(title string, set aclSet) {
	fmt.Fprintf(c.out, "%s `%s`:\n\t%s\n\n", title, formatResource(set.resource), formatACLs(set.entries, "\n\t"))
}

func (c *call) addACLs(ctx context.Context, cl *kgo.Client, sets []aclSet) error {
	for _, set := range sets {
		c.printACLs("Adding ACLs for resource", set)
		outcomes, err := command.CreateACLs(ctx, cl, set.entries)
		if err = cmp.Or(err, cmp.Or(outcomes...)); err != nil {
			return fmt.Errorf("add ACLs: %w", err)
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
				what = "ACLs " + formatACLs(set.entries, ", ")
			}
			fmt.Fprintf(c.err, "Are you sure you want to remove %s from resource filter `%s`? (y/n)\n", what, formatResource(set.resource))
			answer, err := answers.ReadString('\n')
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if !strings.EqualFold(strings.TrimSpace(answer), "y") {
				continue
			}
		}
		var filters []command.ACLFilter
		for _, e := range set.entries {
			f := e.Filter()
			f.Operation, f.PermissionType = e.Operation, e.Permission
			if e.Principal != "" {
				f.Principal, f.Host = &e.Principal, &e.Host
			}
			filters = append(filters, f)
		}
		if len(filters) == 0 {
			filters = append(filters, set.resource.Filter())
		}
		_, outcomes := command.DeleteACLs(ctx, cl, filters)
		if err := cmp.Or(outcomes...); err != nil {
			return fmt.Errorf("remove ACLs: %w", err)
		}
	}
	return nil
}

func (c *call) listACLs(ctx context.Context, cl *kgo.Client, resources []command.ACLResource) error {
	if len(resources) == 0 {
		resources = append(resources, command.AnyResource)
	}
	var filters []command.ACLFilter
	for _, r := range resources {
		filters = append(filters, r.Filter())
	}
	acls, err := command.ListACLs(ctx, cl, filters)
	if err != nil {
		return fmt.Errorf("list ACLs: %w", err)
	}
	var sets []aclSet
	for _, acl := range acls { // The ACLs of a resource are adjacent.
		if len(sets) == 0 || sets[len(sets)-1].resource != acl.ACLResource {
			sets = append(sets, aclSet{resource: acl.ACLResource})
		}
		last := &sets[len(sets)-1]
		last.entries = append(last.entries, acl)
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
			set.entries = slices.DeleteFunc(slices.Clone(set.entries), func(e command.ACL) bool { return e.Principal != principal })
			if len(set.entries) > 0 {
				c.printACLs("Current ACLs for resource", set)
			}
		}
	}
	return nil
}
