package scripts

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/commandline"
)

// client connects as --bootstrap-server and --command-config say. The caller closes the client.
func (c *call) client(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	settings, err := readProperties(c.text("command-config"), nil)
	if err != nil {
		return nil, err
	}
	return c.connect(ctx, settings, options...)
}

// admin is like client, but returns an admin client.
func (c *call) admin(ctx context.Context) (*kadm.Client, error) {
	cl, err := c.client(ctx)
	if err != nil {
		return nil, err
	}
	c.kafka = cl
	return command.NewAdmin(cl), nil
}

// connect connects to --bootstrap-server with the settings of a Kafka client.
func (c *call) connect(ctx context.Context, settings properties, options ...kgo.Opt) (*kgo.Client, error) {
	brokers := cmp.Or(c.text("bootstrap-server"), settings["bootstrap.servers"])
	if brokers == "" {
		return nil, command.Usagef("--bootstrap-server is missing; give the address of a node, such as 127.0.0.1:9092")
	}
	if settings["sasl.jaas.config"] != "" || settings["ssl.keystore.key"] != "" {
		commandline.WarnAboutSecret(c.err, nil, c.text("command-config"))
	}
	commandline.WarnAboutSecret(c.err, nil, settings["ssl.keystore.location"])
	security, err := settings.security()
	if err != nil {
		return nil, err
	}
	config := client.Config{Brokers: strings.Split(brokers, ","), ClientID: cmp.Or(settings["client.id"], c.script.name), Security: security}
	return command.Connect(ctx, config, append(options, kgo.WithHooks(c.unreachable))...)
}

// security returns how to connect, by the same settings as Kafka's clients.
func (p properties) security() (client.Security, error) {
	var s client.Security
	protocol := strings.ToUpper(cmp.Or(p["security.protocol"], "PLAINTEXT"))
	var err error
	switch protocol {
	case "PLAINTEXT", "SASL_PLAINTEXT":
	case "SSL", "SASL_SSL":
		if s.TLS, err = p.tls(); err != nil {
			return s, err
		}
	default:
		return s, command.Usagef("security.protocol is %q; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", protocol)
	}
	if !strings.HasPrefix(protocol, "SASL") {
		return s, nil
	}
	s.Mechanism = p["sasl.mechanism"]
	switch s.Mechanism {
	case client.Plain, client.ScramSHA256, client.ScramSHA512:
	default:
		return s, command.Usagef("sasl.mechanism is %q; use %s, %s or %s", s.Mechanism, client.ScramSHA256, client.ScramSHA512, client.Plain)
	}
	s.User, s.Password = jaasOption(p["sasl.jaas.config"], "username"), jaasOption(p["sasl.jaas.config"], "password")
	if s.User == "" {
		return s, command.Usagef(`sasl.jaas.config has no user; it is like: ...LoginModule required username="alice" password="secret";`)
	}
	return s, nil
}

// jaasOption returns an option of a login module, with or without quotes.
func jaasOption(config, name string) string {
	found := regexp.MustCompile(`\b` + name + `\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s;]+))`).FindStringSubmatch(config)
	if found == nil {
		return ""
	}
	return cmp.Or(regexp.MustCompile(`\\(.)`).ReplaceAllString(found[1], "$1"), found[2], found[3])
}

// tls returns the TLS settings. Certificates are PEM, in files or in the settings themselves.
func (p properties) tls() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if check, ok := p["ssl.endpoint.identification.algorithm"]; ok && check == "" {
		return nil, command.Usagef("ssl.endpoint.identification.algorithm is empty, but the host name is always checked; connect to a name that the node's certificate has")
	}
	trusted, err := p.certificates("ssl.truststore.location", "ssl.truststore.certificates")
	if err != nil {
		return nil, err
	}
	if trusted != nil {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM(trusted)
	}
	own, err := p.certificates("ssl.keystore.location", "ssl.keystore.certificate.chain")
	if own == nil || err != nil {
		return config, err
	}
	key := own
	if text := p["ssl.keystore.key"]; text != "" {
		key = []byte(text)
	}
	pair, err := tls.X509KeyPair(own, key)
	if err != nil {
		return nil, command.Usage(fmt.Errorf("ssl.keystore: %w; give a certificate and its key, which has no password", err))
	}
	config.Certificates = []tls.Certificate{pair}
	return config, nil
}

func (p properties) certificates(file, text string) ([]byte, error) {
	if p[text] != "" {
		return []byte(p[text]), nil
	}
	if p[file] == "" {
		return nil, nil
	}
	data, err := charset.ReadLatin1File(p[file])
	if err != nil {
		return nil, command.Usage(err)
	}
	if block, _ := pem.Decode(data); block == nil {
		return nil, command.Usagef("%s is not PEM, but a format that only Java reads; export it with 'keytool -exportcert -rfc'", p[file])
	}
	return data, nil
}
