package registry

import (
	"errors"
	"fmt"
	"net/http"
)

// These are Confluent's error codes. The first three digits are the HTTP status. Some clients also
// compare the first words of a message, so those are Confluent's too.
const (
	codeNoSubject         = 40401
	codeNoVersion         = 40402
	codeNoSchema          = 40403
	codeSubjectDeleted    = 40404
	codeSubjectNotDeleted = 40405
	codeVersionDeleted    = 40406
	codeVersionNotDeleted = 40407
	codeNoConfig          = 40408
	codeNoMode            = 40409
	codeIncompatible      = 409 // Confluent's newest registry sends 40901, which franz-go does not recognize.
	codeInvalidSchema     = 42201
	codeInvalidVersion    = 42202
	codeInvalidLevel      = 42203
	codeInvalidMode       = 42204
	codeForbidden         = 42205
	codeReferenced        = 42206
	codeOtherID           = 42207
	codeInvalidSubject    = 42208
	codeTooLarge          = 42209
	codeStorage           = 50001 // with status 503, since nothing has changed
	codeTimeout           = 50002 // with status 504
)

// An Error is a response that is not a success.
type Error struct {
	Status  int    `json:"-"`
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// errorf returns an error with one of Confluent's codes, or with an HTTP status as its code.
func errorf(code int, format string, args ...any) *Error {
	status := code
	if code == codeStorage {
		status = http.StatusServiceUnavailable
	} else if code >= 1000 {
		status = code / 100
	}
	return &Error{Status: status, Code: code, Message: fmt.Sprintf(format, args...)}
}

// CodeOf returns the code for an error that arose outside the registry, such as a failed login.
func CodeOf(status int) int {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return 100*status + 1
	case http.StatusServiceUnavailable:
		return codeStorage
	}
	return status
}

// unavailable turns an error of the log into one after which a client may try again.
func unavailable(err error) error {
	if _, isOwn := errors.AsType[*Error](err); isOwn || err == nil {
		return err
	}
	return errorf(codeStorage, "the schema registry is not available; try again: %v", err)
}

func errTooSlow() error {
	return errorf(codeStorage, "the schema registry has not finished in time; try again")
}

func noSubject(subject string) error {
	quoted := fmt.Sprintf("%.200q", subject)
	// Clients' tests expect Confluent's words and quotes.
	return errorf(codeNoSubject, "Subject '%s' not found.", quoted[1:len(quoted)-1])
}

func noVersion(subject, version string) error {
	return errorf(codeNoVersion, "Version %s of subject %.200q not found", version, subject)
}
