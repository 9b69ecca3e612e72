package securitycmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// NewUser returns the command 'stela user'.
func NewUser(g *cli.Globals) *cobra.Command {
	return cli.NewParent("user", "Manage the users of a cluster", newUserSet(g), newUserList(g), newUserDelete(g))
}

// scramIterations is Kafka's default.
const scramIterations = 4096

type userSet struct {
	*cli.Globals
	passwordFile string
}

func newUserSet(g *cli.Globals) *cobra.Command {
	c := &userSet{Globals: g}
	cmd := &cobra.Command{
		Use:   "set USER",
		Short: "Create a user or change its password",
		Long: `Create a user or change its password. The command prompts for the password, or
reads it from a file or standard input, so that it never appears in a process
listing. The cluster stores only hashes, for SCRAM-SHA-256 and SCRAM-SHA-512. A
new user has no permissions until you add ACLs.`,
		Example: `  stela user set alice                          asks for the password
  stela user set alice --new-password alice.txt
  openssl rand -base64 24 | tee alice.txt | stela user set alice`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0]) },
	}
	cmd.Flags().StringVar(&c.passwordFile, "new-password", "", "a `file` with the new password")
	return cmd
}

func (c *userSet) run(ctx context.Context, user string) error {
	password, err := c.readNewPassword(ctx, user)
	if err != nil {
		return err
	}
	if strings.TrimSpace(password) != password {
		return command.Usagef("the password begins or ends with white space, which is invisible and which clients' config files may drop; remove it")
	}
	adm, done, err := c.Admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	results, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: user, Mechanism: kadm.ScramSha256, Iterations: scramIterations, Password: password},
		{User: user, Mechanism: kadm.ScramSha512, Iterations: scramIterations, Password: password},
	})
	if err == nil {
		err = results.Error()
	}
	if err != nil {
		return fmt.Errorf("set user %q: %w", user, err)
	}
	return c.Print(map[string]string{"user": user}, cli.Single("user", user))
}

func (c *userSet) readNewPassword(ctx context.Context, user string) (string, error) {
	if c.passwordFile != "" {
		return command.ReadSecret(c.passwordFile)
	}
	return c.ReadPassword(ctx, "new password of "+user+": ")
}

type listedUser struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
}

func newUserList(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the users that have a password",
		Example: "  stela user list -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			adm, done, err := g.Admin(cmd.Context())
			if err != nil {
				return err
			}
			defer done()
			described, err := adm.DescribeUserSCRAMs(cmd.Context())
			if err != nil {
				return fmt.Errorf("list users: %w", err)
			}
			users := []listedUser{}
			table := &command.Table{Header: []string{"USER", "MECHANISMS"}}
			for _, found := range described.Sorted() {
				user := listedUser{User: found.User}
				for _, info := range found.CredInfos {
					user.Mechanisms = append(user.Mechanisms, info.Mechanism.String())
				}
				slices.Sort(user.Mechanisms)
				users = append(users, user)
				table.Add(user.User, strings.Join(user.Mechanisms, " "))
			}
			return g.Print(users, table)
		},
	}
}

func newUserDelete(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:     "delete USER...",
		Short:   "Delete users, but not their ACLs",
		Example: "  stela user delete alice",
		Args:    cobra.MinimumNArgs(1),
		RunE:    func(cmd *cobra.Command, users []string) error { return deleteUsers(cmd.Context(), g, users) },
	}
}

func deleteUsers(ctx context.Context, g *cli.Globals, users []string) error {
	adm, done, err := g.Admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	described, err := adm.DescribeUserSCRAMs(ctx, users...)
	if err != nil {
		return fmt.Errorf("find users: %w", err)
	}
	var deletions []kadm.DeleteSCRAM
	var deleted []string
	var failed command.Failures
	table := &command.Table{Header: []string{"DELETED"}}
	for _, found := range described.Sorted() {
		switch {
		case errors.Is(found.Err, kerr.ResourceNotFound):
			failed = append(failed, command.WithHint(fmt.Errorf("there is no user %q", found.User), "see 'stela user list'"))
			continue
		case found.Err != nil:
			failed = append(failed, fmt.Errorf("user %q: %w", found.User, found.Err))
			continue
		}
		for _, info := range found.CredInfos {
			deletions = append(deletions, kadm.DeleteSCRAM{User: found.User, Mechanism: info.Mechanism})
		}
		deleted = append(deleted, found.User)
		table.Add(found.User)
	}
	if len(deletions) > 0 {
		results, err := adm.AlterUserSCRAMs(ctx, deletions, nil)
		if err == nil {
			err = results.Error()
		}
		if err != nil {
			return fmt.Errorf("delete users: %w", err)
		}
	}
	return g.PrintSome(len(deleted), failed, map[string][]string{"deleted": deleted}, table)
}
