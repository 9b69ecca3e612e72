package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/shell"
)

// explainRefusal says what to do when a node refused a connection, a login or a request for reasons of security. Often that depends
// on how the command connected. It returns nil for other errors.
func explainRefusal(cmd *cobra.Command, err error) error {
	flag := func(name string) string {
		if cmd == nil || cmd.Flag(name) == nil {
			return ""
		}
		return cmd.Flag(name).Value.String()
	}
	folder, user := flag("certs"), flag("user")
	if refusal := explainPermission(cmd, err, user); refusal != nil {
		return refusal
	}
	if errors.Is(err, network.ErrHandshake) {
		return explainHandshake(err, folder)
	}
	status, _ := errors.AsType[*client.StatusError](err)
	closed, isClosed := errors.AsType[*kgo.ErrFirstReadEOF](err)
	const (
		refusedToken = "unexpected data in oauth response" // as franz-go has it
		wrongToken   = "the token may have expired, or the nodes do not accept its issuer or audience: see the broker configs sasl.oauthbearer.*"
		invalid      = "invalid credentials"
	)
	const needsLogin = "log in with --user, or with a client.pem in the folder --certs"
	switch {
	case strings.Contains(err.Error(), refusedToken):
		return command.WithHint(&shortened{strings.Replace(err.Error(), refusedToken, "the node refused the token", 1), err}, wrongToken)
	case user == "" && (errors.Is(err, kerr.SaslAuthenticationFailed) || status != nil && strings.Contains(status.Detail, invalid)):
		return command.WithHint(err, wrongToken)
	case errors.Is(err, kerr.SaslAuthenticationFailed), status != nil && status.Status == http.StatusUnauthorized && user != "":
		return command.WithHint(err, "check --user and its password, which an administrator can change with 'stela user set %s'", shell.Argument(user))
	case status != nil && status.Status == http.StatusUnauthorized:
		return command.WithHint(err, needsLogin)
	case status != nil && status.Kind == "stale-access-rules":
		return command.WithHint(err, "if the cluster has no majority, use the administrator's certificate with --certs, and no other login")
	case errors.Is(err, kerr.UnsupportedSaslMechanism) && user != "":
		return command.WithHint(err, "the node may have no users: leave out --user")
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return command.WithHint(err, "the node accepts no tokens: start it with -c sasl.oauthbearer.jwks.endpoint.url=...")
	case isClosed && strings.Contains(closed.Error(), "SASL"): // it says so only in its text
		return command.WithHint(shorten(err, "the node closed the connection, because it requires a login or is cut off from its cluster"), needsLogin)
	case !isClosed && folder != "" && errors.Is(err, io.EOF):
		return command.WithHint(shorten(err, "the node closed the connection, as it does if it is cut off from its cluster"),
			"name other nodes with --brokers, or run 'stela cluster status' with a super user's certificate")
	case isClosed && folder != "":
		return command.WithHint(shorten(err, "the node closed the connection, as it does if it has no TLS"), "leave out --certs")
	case folder == "" && (isClosed || errors.Is(err, io.EOF)):
		return command.WithHint(shorten(err, "the node closed the connection, as it does if it requires TLS"),
			"name the folder with its certificates with --certs")
	}
	return nil
}

// explainHandshake explains why there is no TLS connection.
func explainHandshake(err error, folder string) error {
	_, noTLS := errors.AsType[tls.RecordHeaderError](err)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	_, wrongHost := errors.AsType[x509.HostnameError](err)
	_, invalid := errors.AsType[x509.CertificateInvalidError](err)
	_, alert := errors.AsType[tls.AlertError](err)
	switch {
	case folder == "" && unknown:
		return command.WithHint(err, "the system does not trust the certificate: name a directory with its ca.pem with --certs")
	case folder == "":
		return command.WithHint(err, "check that the address in --http serves TLS under that name; a client certificate needs --certs")
	case unknown:
		return command.WithHint(err, "%s/ca.pem is not the node's: copy the node's ca.pem there", folder)
	case wrongHost:
		return command.WithHint(err, "connect to a name that the certificate has, or renew it with 'stela cert --node NODE=HOST,...'")
	case invalid:
		return command.WithHint(err, "renew the certificates with 'stela cert'")
	case alert:
		return command.WithHint(err, "the node does not accept %s/client.pem: get one from the node's CA", folder)
	case noTLS || errors.Is(err, io.EOF):
		return command.WithHint(shorten(err, "the node closed the connection, as it does if it has no TLS"), "leave out --certs")
	}
	return nil
}

// shortened is an error with less text than the one it wraps.
type shortened struct {
	text string
	error
}

// Reword returns an error that wraps err, and has another text.
func Reword(err error, text string) error { return &shortened{text, err} }

func (s *shortened) Error() string { return s.text }
func (s *shortened) Unwrap() error { return s.error }

// shorten replaces the guesses of franz-go, why a connection was closed, in the text of an error.
func shorten(err error, text string) error {
	closed, ok := errors.AsType[*kgo.ErrFirstReadEOF](err)
	if !ok {
		return &shortened{err.Error() + ": " + text, err}
	}
	return &shortened{strings.Replace(err.Error(), closed.Error(), text, 1), err}
}
