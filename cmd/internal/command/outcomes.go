package command

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A BrokerError is an error code with the broker's message. Only the message is printed, since the
// code's own text describes the usual cause, which may be another one.
type BrokerError struct {
	Code    error
	Message string
}

func (e *BrokerError) Error() string { return e.Message }
func (e *BrokerError) Unwrap() error { return e.Code }

// WithMessage returns a broker's error with its message, if it sent one.
func WithMessage(code error, message string) error {
	if code == nil || message == "" {
		return code
	}
	return &BrokerError{code, message}
}

// ResponseError is WithMessage for the fields of a response.
func ResponseError(code int16, message *string) error {
	if message == nil {
		return kerr.ErrorForCode(code)
	}
	return WithMessage(kerr.ErrorForCode(code), *message)
}

// Outcomes has the errors of an operation on several topics or groups, by name.
type Outcomes map[string]error

// Split returns the names for which the operation succeeded, and the failures. The format takes a
// name, and begins the text of its failure.
func (o Outcomes) Split(names []string, format string) (done []string, failed Failures) {
	for _, name := range names {
		if err := o[name]; err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", fmt.Sprintf(format, name), err))
		} else {
			done = append(done, name)
		}
	}
	return done, failed
}
