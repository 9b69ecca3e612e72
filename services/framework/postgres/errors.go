package postgres

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/stela-db/stela/services/framework/internal/external"
)

// SQLSTATE codes, and classes of them.
const (
	undefinedTable = "42P01"
	noPrivilege    = "42501"
	invalidSQL     = "42"
	severalRows    = "21000"
	lockTimeout    = "55P03"
	hasDependents  = "2BP01"
)

var (
	// rejectedData are the errors that depend on an event: cardinality, data, constraints, triggers,
	// check options, size limits, and exceptions that a function raises.
	rejectedData = []string{"21", "22", "23", "27", "44", "54", "P0"}
	// missingRow are the errors that an event of another stream may cure: a foreign key, or a null from a
	// subquery that has found nothing.
	missingRow = []string{"23001", "23502", "23503"}
	// wrongLogin are the errors for a wrong user, password or database.
	wrongLogin = []string{"28", "3D", noPrivilege}
	// invalidInput are the errors for text that is not a value of its type.
	invalidInput = []string{"22P02", "22003", "22007", "22008", "22021"}
)

func hasCode(err error, prefixes ...string) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(failure.Code, prefix) })
}

// A rejection says that one of a transaction's events cannot be applied. Any other error would hit
// every event, so the service waits instead of parking them all.
type rejection struct{ error }

func mistakef(format string, args ...any) error {
	return external.Mistake{Err: fmt.Errorf(format, args...)}
}

// markOutage marks the error of a connection attempt as an outage, unless the settings are to blame.
func markOutage(err error) error {
	if errors.As(err, new(external.Mistake)) || hasCode(err, wrongLogin...) {
		return err
	}
	return external.Outage{Err: err}
}
