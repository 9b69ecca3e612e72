package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/internal/redact"
)

// A usageError is an error in the command line: exit status 2.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// Usage marks err as an error in the command line; nil stays nil.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return &usageError{err: err}
}

// Usagef returns an error in the command line.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// A finalError ends a node that its supervisor must not start again: exit status 3.
type finalError struct{ err error }

func (e *finalError) Error() string { return e.err.Error() }
func (e *finalError) Unwrap() error { return e.err }

// Final marks err as one that no restart resolves.
func Final(err error) error { return &finalError{err: err} }

// FailureStatus returns the exit status for an error that is not one in the command line.
func FailureStatus(err error) int {
	if _, ok := errors.AsType[*finalError](err); ok {
		return 3
	}
	return 1
}

// A hintError is an error with a next step.
type hintError struct {
	err    error
	advice string
}

func (h *hintError) Error() string { return strings.TrimRight(h.err.Error(), ". \n") + "; " + h.advice }
func (h *hintError) Unwrap() error { return h.err }

// WithHint adds the next step to err.
func WithHint(err error, format string, args ...any) error {
	return &hintError{err: err, advice: fmt.Sprintf(format, args...)}
}

// HasHint reports whether err has a next step.
func HasHint(err error) bool {
	_, ok := errors.AsType[*hintError](err)
	return ok
}

// Failures has the errors of a command that failed for some of its arguments. Each is reported on its own line.
type Failures []error

func (f Failures) Error() string { return errors.Join(f...).Error() }

// Unwrap returns all errors.
func (f Failures) Unwrap() []error { return f }

// Err returns f as an error, nil if it is empty.
func (f Failures) Err() error {
	if len(f) == 0 {
		return nil
	}
	return f
}

// CheckArguments marks wrong arguments of cmd and its subcommands as errors in the command line.
func CheckArguments(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return Usage(check(cmd, args)) }
	}
	for _, child := range cmd.Commands() {
		CheckArguments(child)
	}
}

// Report writes err, or each of several Failures, as one line and returns the exit status. explain, if not nil, may add
// a next step to errors without one.
func Report(w io.Writer, cmd *cobra.Command, err error, explain func(error) error) int {
	if errors.Is(err, ErrAlreadyReported) {
		return 1
	}
	if failures, ok := errors.AsType[Failures](err); ok {
		status := 1
		for _, one := range failures {
			status = max(status, Report(w, cmd, one, explain))
		}
		return status
	}
	program, path := filepath.Base(os.Args[0]), ""
	if cmd != nil {
		program, path = cmd.Root().Name(), cmd.CommandPath()
	}
	if path == "" {
		path = program
	}
	var wrong *usageError
	isWrong := errors.As(err, &wrong) || isUnknownCommand(err)
	err = explainPort(cmd, err)
	if explain != nil && !isWrong && !HasHint(err) {
		err = explain(err)
	}
	line := OneLine(redact.Passwords(err.Error())) // Any flag or setting may have been given a URL with a login.
	if isWrong {
		fmt.Fprintf(w, "%s: %s; see '%s --help'\n", program, line, path)
		return 2
	}
	fmt.Fprintf(w, "%s: %s\n", program, line)
	return FailureStatus(err)
}

// ErrAlreadyReported ends a command with status 1 and no further message.
var ErrAlreadyReported = errors.New("failed")

// isUnknownCommand checks the text, since cobra has no type for this error.
func isUnknownCommand(err error) bool { return strings.HasPrefix(err.Error(), "unknown command") }

// IsTimeout reports whether err is a timeout.
func IsTimeout(err error) bool {
	var number syscall.Errno // EAGAIN is a net.Error with Timeout; from a file it is a lock
	if errors.As(err, &number) && number == syscall.EAGAIN {
		return false
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

// OneLine returns text as a single printable line that begins in lower case.
func OneLine(text string) string {
	text = Escape(strings.Join(strings.Fields(text), " "))
	text = strings.TrimRight(text, ". ")
	first, size := utf8.DecodeRuneInString(text)
	second, _ := utf8.DecodeRuneInString(text[size:])
	if unicode.IsUpper(first) && !unicode.IsUpper(second) && second != '_' {
		text = string(unicode.ToLower(first)) + text[size:]
	}
	return text
}
