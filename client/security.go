package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/redact"
)

// The SASL mechanisms of Security.
const (
	ScramSHA256 = "SCRAM-SHA-256"
	ScramSHA512 = "SCRAM-SHA-512"
	Plain       = "PLAIN"
)

// Security is how a client connects to a cluster that is not open to everybody. The zero value is for one that is.
type Security struct {
	// TLS is for encrypted connections; nil: none are. ReadCertificates makes it from files.
	TLS *tls.Config
	// User and Password log in, by Mechanism; its default is ScramSHA256. A certificate in TLS needs neither.
	User, Password string
	Mechanism      string
	// Token returns a token of the cluster's OpenID provider, with which to log in instead. It is called for each connection and
	// HTTP request, from any goroutine, and again before a token expires: keep the token as long as it is valid.
	Token func(context.Context) (string, error)
}

// ReadCertificates reads the certificates that 'stela cert' made, or others with the same names: ca.pem, and client.pem if there is
// one. A renewed client.pem is shown as soon as it is there.
func ReadCertificates(folder string) (*tls.Config, error) {
	read, err := certs.OpenClient(folder)
	if err != nil {
		return nil, err
	}
	return read.Client(), nil
}

// validate also refuses to show a password or token to whoever listens on the way.
func (s *Security) validate(brokers []string) error {
	if _, err := s.sasl(); err != nil {
		return err
	}
	if s.TLS != nil || s.Token == nil && (s.Mechanism != Plain || s.User == "") {
		return nil
	}
	for _, address := range brokers {
		if !network.IsLoopback(address) {
			return errClearPassword
		}
	}
	return nil
}

// sasl returns how to log in to Kafka listeners; nil for no login.
func (s *Security) sasl() (sasl.Mechanism, error) {
	switch {
	case s.Token != nil && (s.User != "" || s.Mechanism != ""):
		return nil, errors.New("log in with either a token or a user and a password")
	case s.Token != nil:
		return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, err := s.Token(ctx)
			return oauth.Auth{Token: token}, err
		}), nil
	case s.User == "":
		return nil, nil //nolint:nilnil // there is nobody to log in
	}
	switch s.Mechanism {
	case "", ScramSHA256:
		return scram.Auth{User: s.User, Pass: s.Password}.AsSha256Mechanism(), nil
	case ScramSHA512:
		return scram.Auth{User: s.User, Pass: s.Password}.AsSha512Mechanism(), nil
	case Plain:
		return plain.Auth{User: s.User, Pass: s.Password}.AsMechanism(), nil
	default:
		return nil, fmt.Errorf("SASL mechanism %q: use %s, %s or %s", s.Mechanism, ScramSHA256, ScramSHA512, Plain)
	}
}

// dial opens a connection, encrypted if there is a configuration for that.
func (c *Config) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if c.Security.TLS == nil {
		return c.Dial(ctx, network, address)
	}
	return c.dialTLS(ctx, network, address)
}

func (c *Config) dialTLS(ctx context.Context, protocol, address string) (net.Conn, error) {
	return network.DialTLS(ctx, address, func(ctx context.Context, address string) (net.Conn, error) {
		return c.Dial(ctx, protocol, address)
	}, cmp.Or(c.Security.TLS, &tls.Config{MinVersion: tls.VersionTLS12}))
}

// KafkaOptions returns the options with which franz-go connects as this configuration says. With SameCluster,
// it refuses brokers of another cluster, as a Client always does; see ErrForeignBroker.
func (c Config) KafkaOptions() ([]kgo.Opt, error) {
	if err := c.checkListenerNames(); err != nil {
		return nil, err
	}
	checks := c.SameCluster // Without it, the caller may add a login or seeds, which the check would lack.
	c = c.withDefaults()
	dial := c.dial
	if checks {
		dial = newBrokerCheck(c).dial
	}
	options := []kgo.Opt{kgo.SeedBrokers(c.Brokers...), kgo.ClientID(c.ClientID), kgo.Dialer(dial)}
	login, err := c.Security.sasl()
	if err != nil {
		return nil, err
	}
	if login != nil {
		options = append(options, kgo.SASL(login))
	}
	return options, nil
}

// HTTPClient returns a client that connects and logs in as the configuration says, and the scheme of the nodes' URLs.
func (c Config) HTTPClient() (client *http.Client, scheme string) {
	c = c.withDefaults()
	transport := &http.Transport{
		DialContext:         c.Dial,
		DialTLSContext:      c.dialTLS,
		MaxConnsPerHost:     maxHTTPConnectionsPerNode,
		MaxIdleConnsPerHost: maxHTTPConnectionsPerNode,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
	scheme = "http"
	if c.Security.TLS != nil {
		scheme = "https"
	}
	if c.Security.User == "" && c.Security.Token == nil {
		return &http.Client{Transport: transport}, scheme
	}
	return &http.Client{Transport: &login{transport, c.Security}}, scheme
}

// login adds the user or a token to HTTP requests.
type login struct {
	*http.Transport
	security Security
}

var errClearPassword = errors.New("a password or token is sent only over TLS, or to this machine")

// RoundTrip implements http.RoundTripper.
func (l *login) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.URL.Scheme != "https" && !network.IsLocalHost(request.URL.Hostname()) {
		return nil, errClearPassword
	}
	request = request.Clone(request.Context())
	if l.security.Token == nil {
		request.SetBasicAuth(l.security.User, l.security.Password)
		return l.send(request)
	}
	token, err := l.security.Token(request.Context())
	if err != nil {
		return nil, fmt.Errorf("token to log in: %w", err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	return l.send(request)
}

// maxProblemBytes is more than any error quotes of a response.
const maxProblemBytes = 64 << 10

// send removes the login from what may become an error, since a proxy may repeat the request there.
func (l *login) send(request *http.Request) (*http.Response, error) {
	response, err := l.Transport.RoundTrip(request)
	// A conflict has events, which must stay as they are.
	if err == nil && (response.StatusCode < http.StatusMultipleChoices || response.StatusCode == http.StatusConflict) {
		return response, nil
	}
	secrets := redact.InHeader(request.Header.Get("Authorization"))
	if err != nil {
		return nil, redact.Error(err, secrets...)
	}
	problem, _ := io.ReadAll(io.LimitReader(response.Body, maxProblemBytes)) // The next read repeats an error.
	// Only the header's spelling is removed, because a plain password may be a word of the JSON.
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(strings.NewReader(redact.Text(string(problem), secrets[0])), response.Body), response.Body}
	return response, nil
}
