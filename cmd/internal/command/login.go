package command

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/commandline"
)

// Login holds the flags that say how to connect to a cluster that is not open to everybody.
type Login struct {
	Certs        string
	User         string
	PasswordFile string
	Mechanism    string
	TokenFile    string

	// Ask, if not nil, asks a person for the password when nothing else names it.
	Ask func(prompt string) (string, error)

	answer string // of Ask

	context            string // the name of the saved context that is in use, or ""
	password           string // the password in that context
	ignoresEnvironment bool   // Secrets in the environment may be for another cluster than the context's.
}

// AddFlags adds the flags to a command and all below it.
func (l *Login) AddFlags(cmd *cobra.Command) {
	flags := cmd.PersistentFlags()
	flags.String("context", "", "use the saved context with this `name`, or none (see 'stela context')")
	flags.StringVar(&l.Certs, "certs", "", "use TLS, with the certificates in this `directory` (see 'stela cert')")
	flags.StringVar(&l.User, "user", "", "log in as this `user`")
	flags.StringVar(&l.PasswordFile, "password-file", "", "read the user's password from the first line of this `file`")
	flags.StringVar(&l.TokenFile, "token-file", "", "log in with the OpenID token in the first line of this `file`")
	flags.StringVar(&l.Mechanism, "sasl-mechanism", client.ScramSHA256, strings.Join([]string{client.ScramSHA256, client.ScramSHA512, client.Plain}, ", "))
}

// Security reads what the flags name. The password or token itself may be in the environment, and in no flag: flags are in process
// listings.
func (l *Login) Security(environment string, getenv func(string) (string, bool)) (client.Security, error) {
	s := client.Security{User: l.User, Mechanism: l.Mechanism}
	if l.ignoresEnvironment {
		getenv = func(string) (string, bool) { return "", false }
	}
	if l.Certs != "" {
		var err error
		if s.TLS, err = client.ReadCertificates(l.Certs); err != nil {
			return s, WithHint(err, "create certificates with 'stela cert', or copy ca.pem and client.pem to %s", l.Certs)
		}
	}
	if l.TokenFile != "" && s.User != "" {
		return s, Usagef("--user and --token-file cannot be used together; give one")
	}
	if s.User == "" {
		return s, l.readToken(&s, environment, getenv)
	}
	if l.PasswordFile != "" {
		var err error
		s.Password, err = ReadSecret(l.PasswordFile)
		return s, err
	}
	if password, ok := getenv(environment + "PASSWORD"); ok || l.password != "" {
		s.Password = cmp.Or(password, l.password)
		return s, nil
	}
	if l.Ask != nil {
		var err error
		if l.answer == "" {
			l.answer, err = l.Ask("password of " + s.User + ": ")
		}
		s.Password = l.answer
		return s, err
	}
	if l.context != "" {
		return s, Usagef("context %s has no password for %s; add --password-file, or set both STELA_CONTEXT and %sPASSWORD", l.context, s.User, environment)
	}
	return s, Usagef("--user needs a password: name its file with --password-file, or set %sPASSWORD", environment)
}

// readToken takes the token from the file or the environment, if there is one. The file is read again for each connection, since tokens
// are replaced before they expire.
func (l *Login) readToken(s *client.Security, environment string, getenv func(string) (string, bool)) error {
	token, ok := getenv(environment + "TOKEN")
	switch {
	case l.TokenFile != "":
		if _, err := ReadSecret(l.TokenFile); err != nil {
			return err
		}
		s.Token = func(context.Context) (string, error) { return ReadSecret(l.TokenFile) }
	case ok && token != "":
		s.Token = func(context.Context) (string, error) { return token, nil }
	default:
		return nil
	}
	s.Mechanism = "" // which is for passwords
	return nil
}

// ReadSecret returns the first line of a file that the command line names.
func ReadSecret(name string) (string, error) {
	secret, err := commandline.ReadSecret(name)
	return secret, Usage(err)
}
