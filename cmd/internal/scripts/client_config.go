package scripts

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/commandline"
)

// The settings that say how to connect, in the spellings of Java and of librdkafka.
var (
	generalSettings = regexp.MustCompile(`^(bootstrap\.servers|metadata\.broker\.list|client\.id|security\.protocol)$`)
	loginSettings   = regexp.MustCompile(`^sasl\.(mechanisms?|jaas\.config|username|password)$`)
	tlsSettings     = regexp.MustCompile(`^enable\.ssl\.certificate\.verification$|^ssl\.((key|trust)store\.(type|location|password)|truststore\.certificates|keystore\.(key|certificate\.chain)|` +
		`key\.password|(ca|certificate|key)\.(location|pem)|endpoint\.identification\.algorithm)$`)
)

// ReadClientConfig reads the addresses and the login from a Kafka client's properties. It names the
// line of a setting that it cannot use, and writes a note about those that have no effect.
func ReadClientConfig(file string, notes io.Writer) (client.Config, error) {
	text, err := charset.ReadFile(file)
	if err != nil {
		return client.Config{}, command.Usage(err)
	}
	p := properties{}
	lines, err := p.parse(string(text))
	config := client.Config{Brokers: p.brokers(), ClientID: p.get("client.id")}
	if err == nil {
		config.Security, err = p.security()
	}
	if wrong, ok := errors.AsType[*settingError](err); ok && lines[wrong.name] > 0 {
		err = fmt.Errorf("line %d: %w", lines[wrong.name], err)
	}
	if err != nil {
		return config, fmt.Errorf("%s: %w", file, err)
	}
	p.warnAboutSecrets(notes, file)
	var unused []string
	for _, name := range slices.SortedFunc(maps.Keys(p), func(a, b string) int { return lines[a] - lines[b] }) {
		switch {
		case generalSettings.MatchString(name), config.Security.User != "" && loginSettings.MatchString(name), config.Security.TLS != nil && tlsSettings.MatchString(name):
		case p[name] == "" && !strings.Contains(name, "."), len(name) > 20 && !strings.ContainsAny(name, "._"):
			// This may be a password or a part of a key, on a line that was meant to continue the one before it.
			unused = append(unused, fmt.Sprintf("the text of line %d", lines[name]))
		default:
			unused = append(unused, fmt.Sprintf("%s (line %d)", command.Escape(name), lines[name]))
		}
	}
	if len(unused) > 0 {
		fmt.Fprintf(notes, "stela: note: %s has settings without effect here: %s\n", file, strings.Join(unused, ", "))
	}
	return config, nil
}

// A settingError is about one setting. It never quotes a secret.
type settingError struct{ name, problem string }

func (e *settingError) Error() string { return e.name + " " + e.problem }

func wrongSetting(name, format string, args ...any) error {
	return command.Usage(&settingError{name, fmt.Sprintf(format, args...)})
}

// get trims a value, as Kafka's clients do.
func (p properties) get(name string) string { return strings.TrimSpace(p[name]) }

// either returns the first of a setting's names that has a value, or else the first name.
func (p properties) either(names ...string) string {
	return names[max(slices.IndexFunc(names, func(name string) bool { return p.get(name) != "" }), 0)]
}

// brokers returns the addresses. As in librdkafka, the port may be left out.
func (p properties) brokers() []string {
	brokers := strings.Fields(strings.ReplaceAll(p[p.either("bootstrap.servers", "metadata.broker.list")], ",", " "))
	for i, address := range brokers {
		if !endsInPort.MatchString(address) {
			brokers[i] += ":9092"
		}
	}
	return brokers
}

var endsInPort = regexp.MustCompile(`:[^:/\]]*/?$`)

func (p properties) warnAboutSecrets(w io.Writer, file string) {
	if p[p.either("sasl.jaas.config", "sasl.password", "ssl.keystore.key", "ssl.key.pem", "ssl.keystore.password")] != "" {
		commandline.WarnAboutSecret(w, nil, file)
	}
	commandline.WarnAboutSecret(w, nil, p.get(p.either("ssl.keystore.location", "ssl.key.location")))
}

// security returns how to connect, by the same settings as Kafka's clients.
func (p properties) security() (s client.Security, err error) {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		if p["config.providers"] != "" && strings.Contains(p[name], "${") && (generalSettings.MatchString(name) || loginSettings.MatchString(name) || tlsSettings.MatchString(name)) {
			return s, wrongSetting(name, "needs a config provider, which only Java has; write the value itself")
		}
	}
	protocol := strings.ToUpper(cmp.Or(p.get("security.protocol"), "PLAINTEXT"))
	switch protocol {
	case "PLAINTEXT", "SASL_PLAINTEXT":
	case "SSL", "SASL_SSL":
		if s.TLS, err = p.tls(); err != nil {
			return s, err
		}
	default:
		return s, wrongSetting("security.protocol", "is %q; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", protocol)
	}
	if !strings.HasPrefix(protocol, "SASL") {
		return s, nil
	}
	mechanism := p.either("sasl.mechanism", "sasl.mechanisms")
	switch s.Mechanism = p.get(mechanism); s.Mechanism {
	case client.Plain, client.ScramSHA256, client.ScramSHA512:
	default:
		return s, wrongSetting(mechanism, "is %q; use %s, %s or %s", s.Mechanism, client.ScramSHA256, client.ScramSHA512, client.Plain)
	}
	login := jaasOptions(p["sasl.jaas.config"])
	s.User, s.Password = cmp.Or(login["username"], p.get("sasl.username")), cmp.Or(login["password"], p.get("sasl.password"))
	switch {
	case s.User == "" || s.Password == "":
		return s, wrongSetting("sasl.jaas.config", `has no user or no password; it is like: ...LoginModule required username="alice" password="secret";`)
	case strings.EqualFold(login["tokenauth"], "true"):
		return s, wrongSetting("sasl.jaas.config", "has a delegation token; use a user and a password")
	}
	return s, nil
}
