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
	canceled       = "57014"
)

var (
	// rejectedData are the errors that depend on an event: cardinality, data, constraints, triggers,
	// check options, size limits, and exceptions that a function raises.
	rejectedData = []string{"21", "22", "23", "27", "44", "54", "P0"}
	// serverTrouble are the errors about the server's condition: connections, read-only mode, deadlocks,
	// resources, locks, timeouts and damaged files.
	serverTrouble = []string{"08", "25", "40", "53", "55", "57", "58000", "58030", "72", "XX001", "XX002"}
	// wrongSetup are the errors about logins, privileges, the server's files and the shape of tables.
	// PostgreSQL finds them only when a statement runs, but no value causes them.
	wrongSetup = []string{"26", "28", "2D", "58", "F0", "HV", noPrivilege, "42703", "42804", "42809", "42P10"}
	// missingRow are the errors that an event of another stream may cure: a foreign key, or a null from a
	// subquery that has found nothing.
	missingRow = []string{"23001", "23502", "23503"}
	// wrongLogin are the errors for a wrong user, password or database.
	wrongLogin = []string{"28", "3D", noPrivilege}
	// invalidInput are the errors for text that is not a value of its type.
	invalidInput = []string{"22P02", "22003", "22007", "22008", "22021", "22P05"}
)

func hasCode(err error, prefixes ...string) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(failure.Code, prefix) })
}

// hitsEveryEvent reports whether the values of a prepared statement cannot have caused its error. It
// knows those errors instead of the others, because types and extensions reject values with any code.
func hitsEveryEvent(err error) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || failure.SeverityUnlocalized != "ERROR" {
		return true
	}
	// With an internal query, a statement in a function or a trigger has failed to prepare.
	return failure.InternalQuery != "" || hasCode(err, serverTrouble...) || hasCode(err, wrongSetup...)
}

// isWrongSQL reports whether the error is about a statement's own text, and not about a trigger's.
func isWrongSQL(err error) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && hasCode(err, invalidSQL) && failure.Code != noPrivilege && failure.Where == ""
}

// A rejection says that one of a transaction's events cannot be applied. Any other error would hit
// every event, so the service waits instead of parking them all.
type rejection struct{ error }

var (
	// errStale asks for the same transaction again, with statements that are prepared anew.
	errStale = errors.New("the prepared statements may be out of date")
	// errInterrupted says that the server or a pooler has ended a transaction, as their timeouts do.
	errInterrupted = errors.New("the transaction was interrupted")
)

func mistakef(format string, args ...any) error {
	return external.Mistake{Err: fmt.Errorf(format, args...)}
}
