package securitycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/shell"
)

// NewACL returns the command 'stela acl'.
func NewACL(g *cli.Globals) *cobra.Command {
	return cli.NewParent("acl", "Manage user permissions", newACLChange(g, false), newACLChange(g, true), newACLList(g), newACLDelete(g))
}

// An aclRule is an ACL as it is printed.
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

func newACLChange(g *cli.Globals, deny bool) *cobra.Command {
	c := &aclFlags{Globals: g}
	cmd := &cobra.Command{
		Use:   "allow USER OPERATION...",
		Short: "Grant permissions to a user",
		Long: `Grant permissions to a user. The operations are Kafka's: read, write, create,
delete, alter, describe, describe-configs, alter-configs, idempotent-write or
all. Read, write, delete and alter each imply describe. A consumer needs read on
its topic and on its group. The user * matches every user. Each resource gets
those of the operations that apply to its type.`,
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
	acls, err := combineACLs(command.ACL{Principal: principalOf(user), Permission: permission}, resources, parsed, hosts)
	if err != nil {
		return err
	}
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	outcomes, err := command.CreateACLs(ctx, cl, acls)
	if err != nil {
		return fmt.Errorf("create ACLs: %w", err)
	}
	var created []command.ACL
	var failed command.Failures
	for i, err := range outcomes {
		if err != nil {
			failed = append(failed, aclError(acls[i], err))
		} else {
			created = append(created, acls[i])
		}
	}
	rules, table := formatACLs(created)
	return c.PrintSome(len(rules), failed, rules, table)
}

func formatACLs(acls []command.ACL) ([]aclRule, *command.Table) {
	rules, table := []aclRule{}, &command.Table{Header: []string{"PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "HOST"}}
	for _, a := range acls {
		rules = append(rules, aclRule{a.Permission.String(), a.Principal, a.Host, a.Operation.String(), a.Kind.String(), a.Name, a.Pattern.String()})
		if a.Pattern == kmsg.ACLResourcePatternTypePrefixed {
			a.Name += "*"
		}
		table.Add(a.Permission, a.Principal, a.Operation, a.Kind, a.Name, a.Host)
	}
	return rules, table
}

// withCode prints the error code after a broker's message.
func withCode(err error) error {
	if broker, ok := errors.AsType[*command.BrokerError](err); ok {
		return fmt.Errorf("%s: %w", broker.Message, broker.Code)
	}
	return err
}

func newACLList(g *cli.Globals) *cobra.Command {
	c := &aclFlags{Globals: g}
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
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	for i := range filters {
		if filters[i].ResourceName != nil {
			filters[i].ResourcePatternType = kmsg.ACLResourcePatternTypeMatch
		}
		for _, user := range users {
			filters[i].Principal = new(principalOf(user))
		}
	}
	acls, err := command.ListACLs(ctx, cl, filters)
	if err != nil {
		return fmt.Errorf("list ACLs: %w", withCode(err))
	}
	// Other tools may have stored ACLs for any principal, so it is checked only if none was found.
	if len(acls) == 0 && len(users) > 0 {
		if err := command.CheckPrincipal(principalOf(users[0])); err != nil {
			return err
		}
	}
	slices.SortFunc(acls, func(a, b command.ACL) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Kind.String(), b.Kind.String()), cmp.Compare(a.Name, b.Name),
			cmp.Compare(a.Operation.String(), b.Operation.String()))
	})
	return c.Print(formatACLs(acls))
}

func newACLDelete(g *cli.Globals) *cobra.Command {
	c := &aclFlags{Globals: g}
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
	var selected []command.ACLFilter
	if len(parsed) == 0 {
		parsed = []kmsg.ACLOperation{kmsg.ACLOperationAny}
	}
	for _, filter := range filters {
		for _, operation := range parsed {
			filter.Principal, filter.Operation = new(principalOf(user)), operation
			selected = append(selected, filter)
		}
	}
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	deleted, outcomes := command.DeleteACLs(ctx, cl, selected)
	for _, outcome := range outcomes {
		err = errors.Join(err, withCode(outcome))
	}
	rules, table := formatACLs(deleted)
	if err != nil {
		return fmt.Errorf("delete ACLs: %w", err)
	}
	if len(rules) == 0 {
		return command.WithHint(fmt.Errorf("there is no such ACL for %s", principalOf(user)), "see 'stela acl list %s'", shell.Argument(principalOf(user)))
	}
	var failed command.Failures
	for _, filter := range filters {
		if name := filter.ResourceName; name != nil && !slices.ContainsFunc(rules, func(r aclRule) bool { return r.Name == *name }) {
			failed = append(failed, fmt.Errorf("there is no such ACL for %s %s", filter.ResourceType, *name))
		}
	}
	return c.PrintSome(len(rules), failed, rules, table)
}
