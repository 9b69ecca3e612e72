package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

func newDigest(g *globalFlags) *cobra.Command {
	var offsets string
	cmd := &cobra.Command{
		Use:   "digest [SERVICE...]",
		Short: "Show a digest of each service's state",
		Long: `Show the SHA-256 digest of each service's rows, and the log offsets that it
covers. Two states built from the same events have the same digest. The state of
a stopped service is read from its directory under --data.`,
		Example: "  shop digest\n  shop digest payment -o json",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			roles, err := selectedRoles(args)
			if err != nil {
				return err
			}
			var reports []framework.DigestReport
			t := &command.Table{Header: []string{"SERVICE", "KEYS", "DIGEST"}}
			err = each(roles, len(args) > 0, func(role string) error {
				report, err := g.digest(cmd.Context(), role, offsets)
				if err == nil {
					reports = append(reports, report)
					t.Add(report.Service, report.Keys, report.Digest)
				}
				return err
			})
			return g.printSome(err, len(reports), reports, t)
		},
	}
	cmd.Flags().StringVar(&offsets, "offsets", "", "wait until the state has reached these `offsets`, in the format of \"cut\" in -o json")
	return cmd
}

// selectedRoles returns the services that were named, or all that orders need.
func selectedRoles(args []string) ([]string, error) {
	if len(args) == 0 {
		return shop.Stateful(), nil
	}
	for _, role := range args {
		if !slices.Contains(rolesWithState(), role) {
			return nil, command.Usagef("%q has no state derived from the log; use %s", role, strings.Join(rolesWithState(), ", "))
		}
	}
	return args, nil
}

func rolesWithState() []string { return append(shop.Stateful(), event.Notification) }

// watchedRoles is selectedRoles for the commands that find and remove trouble. Without a name, it includes the
// notification service if that runs.
func (g *globalFlags) watchedRoles(ctx context.Context, args []string) ([]string, error) {
	if len(args) > 0 {
		return selectedRoles(args)
	}
	// A shop may run without the service, and something else may then have its port.
	if service, _ := g.aliveService(ctx, event.Notification); service != nil {
		return rolesWithState(), nil
	}
	return shop.Stateful(), nil
}

// An absentError says that a service is not running and has no state.
type absentError struct{ error }

// Unwrap returns the cause.
func (e absentError) Unwrap() error { return e.error }

// each calls visit for all services, also after an error. Absent services are only an error if they were named or all
// are absent.
func each(roles []string, named bool, visit func(role string) error) error {
	var failures, absent command.Failures
	for _, role := range roles {
		err := visit(role)
		if _, isAbsent := errors.AsType[absentError](err); isAbsent && !named {
			absent = append(absent, err)
		} else if err != nil {
			failures = append(failures, err)
		}
	}
	if len(absent) == len(roles) {
		return absent[0]
	}
	return failures.Err()
}

// printSome prints the results of some services, if there are any, and returns the error of others.
func (g *globalFlags) printSome(failed error, count int, value any, t *command.Table) error {
	if failed != nil && count == 0 {
		return failed
	}
	if err := g.print(value, t); err != nil {
		return err
	}
	return failed
}

// runningService returns a client of a service, or nil if it is not running. It warns if the instance
// has only a part of the state, since any result then covers only that.
func (g *globalFlags) runningService(ctx context.Context, role string) (*framework.Client, error) {
	c, err := g.aliveService(ctx, role)
	if c == nil {
		return c, err
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	if report, _ := c.Parked(ctx, 0); report.Held != "" { // The caller's own request reports a failure.
		fmt.Fprintf(g.Err, "this instance of %s holds only some partitions (%s); ask the others with --gateway\n", role, report.Held)
	}
	return c, nil
}

// aliveService is runningService for a request that covers the whole service.
func (g *globalFlags) aliveService(ctx context.Context, role string) (*framework.Client, error) {
	address, err := shop.AddressOf(g.Gateway, role)
	if err != nil {
		return nil, command.Usage(err)
	}
	address = cmp.Or(g.instance, address)
	c := framework.NewClient(address, nil, g.security)
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	err = c.Alive(ctx)
	if _, ok := errors.AsType[*web.Problem](err); ok {
		return nil, fmt.Errorf("identify the service at %s: %w", address, err)
	}
	if err != nil {
		return nil, nil //nolint:nilnil // nothing runs there
	}
	return c, nil
}

// digest returns the digest of a running service, or of the state of a stopped one.
func (g *globalFlags) digest(ctx context.Context, role, offsets string) (framework.DigestReport, error) {
	service, err := g.runningService(ctx, role)
	if err != nil {
		return framework.DigestReport{}, err
	}
	if service != nil {
		ctx, cancel := context.WithTimeout(ctx, 2*responseTimeout)
		defer cancel()
		return service.Digest(ctx, offsets)
	}
	var report framework.DigestReport
	err = g.withStoppedState(role, func(tx *state.Tx) error {
		digest, err := tx.Digest()
		report = framework.NewDigestReport(role, digest)
		return err
	})
	if err == nil && offsets != "" && report.Cut != offsets {
		err = fmt.Errorf("the state of %s is at %q", role, report.Cut)
	}
	return report, err
}

// withStoppedState gives read access to the state of a stopped service.
func (g *globalFlags) withStoppedState(role string, visit func(tx *state.Tx) error) error {
	config := g.config().StateOf(role)
	if !state.Exists(config.FS, config.Dir) {
		return command.WithHint(absentError{fmt.Errorf("%s neither runs nor has a state in %s", role, config.Dir)},
			"start it with 'shop up', rebuild it with 'shop rebuild %s', or name its directory with --data", role)
	}
	database, err := state.Open(config)
	if err != nil {
		return err
	}
	tx := database.Begin()
	err = visit(tx)
	tx.Discard()
	return errors.Join(err, database.Close())
}
