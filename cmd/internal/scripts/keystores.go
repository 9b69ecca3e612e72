package scripts

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/pavlo-v-chernykh/keystore-go/v4"

	"github.com/stela-db/stela/internal/charset"
)

// tls returns the TLS settings.
func (p properties) tls() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	trusted := &store{password: p.get("ssl.truststore.password")}
	// To librdkafka, probe means the system's authorities.
	if name := p.either("ssl.truststore.certificates", "ssl.truststore.location", "ssl.ca.pem", "ssl.ca.location"); p.get(name) != "" && p.get(name) != "probe" {
		if err := p.load(trusted, name); err != nil {
			return nil, err
		}
		if len(trusted.certificates) == 0 {
			return nil, wrongSetting(name, "has no certificate; name the store with the brokers' authority")
		}
		config.RootCAs = poolOf(trusted.certificates)
	}
	const hostCheck = "ssl.endpoint.identification.algorithm"
	if slices.Contains([]string{"false", "f", "0"}, strings.ToLower(p.get("enable.ssl.certificate.verification"))) {
		config.InsecureSkipVerify = true
	} else if _, ok := p[hostCheck]; ok && (p.get(hostCheck) == "" || strings.EqualFold(p.get(hostCheck), "none")) {
		// Go can omit the check of the host name only by replacing the whole verification.
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error {
			_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: poolOf(state.PeerCertificates[1:])})
			return err
		}
	}
	var err error
	config.Certificates, err = p.clientCertificates(trusted)
	return config, err
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

// clientCertificates returns a chain for each key. As in Java, the client presents one whose authority the broker accepts.
func (p properties) clientCertificates(trusted *store) (pairs []tls.Certificate, err error) {
	chain := p.either("ssl.keystore.certificate.chain", "ssl.keystore.location", "ssl.certificate.pem", "ssl.certificate.location")
	key := p.either("ssl.keystore.key", "ssl.key.pem", "ssl.key.location")
	if p.get(chain)+p.get(key) == "" {
		return nil, nil
	}
	own := &store{password: p.get("ssl.keystore.password"), keyPassword: p.get(p.either("ssl.key.password", "ssl.keystore.password")), wantsKey: true}
	if err := cmp.Or(p.load(own, chain), p.load(own, key)); err != nil {
		return nil, err
	}
	// OpenSSL completes the chain of a lone certificate from the trust store.
	if len(own.certificates) == 1 && strings.HasPrefix(chain, "ssl.certificate.") {
		own.certificates = append(own.certificates, trusted.certificates...)
	}
	for _, key := range own.keys {
		if certificates := own.chainOf(key); len(certificates) > 0 {
			pairs = append(pairs, tls.Certificate{PrivateKey: key, Certificate: certificates})
		}
	}
	if len(pairs) == 0 {
		return nil, wrongSetting(chain, "needs both a certificate and its private key")
	}
	return pairs, nil
}

// A store collects the contents of a trust store or a key store.
type store struct {
	password, keyPassword string
	wantsKey              bool

	certificates  []*x509.Certificate
	keys          []crypto.Signer
	encryptedKeys [][]byte // in the format PKCS #8, until decryptKeys moves them to keys
}

// chainOf returns the certificate of a key, followed by its issuers. A store has them in any order.
func (s *store) chainOf(key crypto.Signer) (chain [][]byte) {
	isNext := func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(key.Public())
	}
	for left := slices.Clone(s.certificates); ; {
		i := slices.IndexFunc(left, isNext)
		if i < 0 {
			return chain
		}
		last := left[i]
		chain, left = append(chain, last.Raw), slices.DeleteFunc(left, last.Equal)
		isNext = func(c *x509.Certificate) bool {
			return c.Subject.String() == last.Issuer.String() &&
				(c.SubjectKeyId == nil || last.AuthorityKeyId == nil || bytes.Equal(c.SubjectKeyId, last.AuthorityKeyId))
		}
	}
}

// load adds the file that a setting names, or the PEM text that it holds.
func (p properties) load(s *store, name string) error {
	var err error
	switch value := p.get(name); {
	case value == "":
	case name == "ssl.ca.location" && isDirectory(value):
		err = s.readDirectory(value)
	case strings.HasSuffix(name, ".location"):
		err = s.readFile(value)
	default:
		err = s.readPEM(value)
	}
	if err == nil {
		err = s.decryptKeys()
	}
	if err != nil {
		return wrongSetting(name, "cannot be read: %v", err)
	}
	return nil
}

// decryptKeys also tries the store's password, because keytool ignores a key's own password in PKCS12.
func (s *store) decryptKeys() error {
	for ; len(s.encryptedKeys) > 0 && len(s.certificates) > 0; s.encryptedKeys = s.encryptedKeys[1:] {
		if s.addKey(decryptKey(s.encryptedKeys[0], s.keyPassword, s.certificates[0])) != nil &&
			s.addKey(decryptKey(s.encryptedKeys[0], s.password, s.certificates[0])) != nil {
			return errKeyPassword
		}
	}
	return nil
}

// addKey takes the results of a parser.
func (s *store) addKey(key any, err error) error {
	if signer, ok := key.(crypto.Signer); ok && err == nil {
		s.keys = append(s.keys, signer)
	}
	return err
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

var hashedName = regexp.MustCompile(`^[0-9a-f]{8}\.[0-9]+$`)

// readDirectory trusts the same files as OpenSSL: those that are named after a hash and can be read.
func (s *store) readDirectory(path string) error {
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if hashedName.MatchString(entry.Name()) {
			_ = s.readFile(filepath.Join(path, entry.Name())) // A link may point to a removed file.
		}
	}
	if err == nil && len(s.certificates) == 0 {
		return fmt.Errorf("the directory has no certificate that is named after its hash; run 'openssl rehash %s'", path)
	}
	return err
}

var errStorePassword = errors.New("the store's password is wrong or missing")

// readFile goes by the contents, because keytool writes PKCS12 even to a file that is declared as JKS.
func (s *store) readFile(path string) error {
	const jksMagic, jceksMagic, derSequence = "\xfe\xed\xfe\xed", "\xce\xce\xce\xce", "\x30"
	const convert = "convert it with 'keytool -importkeystore -srckeystore %s -srcstoretype %s -destkeystore new.p12 -deststoretype PKCS12'"
	data, err := os.ReadFile(path)
	switch {
	case err != nil:
		return err
	case bytes.HasPrefix(data, []byte(jksMagic)):
		if strings.ContainsFunc(s.password+s.keyPassword, func(r rune) bool { return r > unicode.MaxLatin1 }) {
			return fmt.Errorf("it is in the format JKS, and its password has characters outside ISO 8859-1; "+convert, path, "JKS")
		}
		return s.readJKS(data)
	case bytes.HasPrefix(data, []byte(jceksMagic)):
		return fmt.Errorf("it is in the format JCEKS; "+convert, path, "JCEKS")
	case bytes.HasPrefix(data, []byte(derSequence)) && !pemBlock.Match(data):
		if err = s.readPKCS12(data); errors.Is(err, errPKCS12Structure) {
			return fmt.Errorf("%w; "+convert, err, path, "PKCS12")
		}
		return err
	}
	if data, err = charset.ReadFile(path); err != nil {
		return err
	}
	return s.readPEM(string(data))
}

func (s *store) addCertificate(der []byte) error {
	c, err := x509.ParseCertificate(der)
	if err == nil {
		s.certificates = append(s.certificates, c)
	} else if s.wantsKey { // A bundle of authorities may have old ones that Go rejects.
		return err
	}
	return nil
}

// jksPassword returns ISO 8859-1, because the library widens each byte to one of Java's characters.
func jksPassword(password string) (latin1 []byte) {
	for _, r := range password {
		latin1 = append(latin1, byte(r))
	}
	return latin1
}

func (s *store) readJKS(data []byte) error {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if s.password == "" {
		data = withoutJKSPassword(data)
	}
	if err := jks.Load(bytes.NewReader(data), jksPassword(s.password)); err != nil {
		if s.password != "" && strings.Contains(err.Error(), "invalid digest") {
			return errStorePassword
		}
		return err
	}
	for _, alias := range jks.Aliases() {
		var chain []keystore.Certificate
		switch trusted, err := jks.GetTrustedCertificateEntry(alias); {
		case !s.wantsKey && err == nil:
			chain = append(chain, trusted.Certificate)
		case !s.wantsKey:
			chain, _ = jks.GetPrivateKeyEntryCertificateChain(alias) // There is no third kind of entry.
			chain = chain[:min(len(chain), 1)]
		case !jks.IsPrivateKeyEntry(alias):
		default:
			entry, err := jks.GetPrivateKeyEntry(alias, jksPassword(s.keyPassword))
			if err != nil {
				return fmt.Errorf("%w; check ssl.key.password", err)
			}
			if err := s.addKey(x509.ParsePKCS8PrivateKey(entry.PrivateKey)); err != nil {
				return err
			}
			chain = entry.CertificateChain
		}
		for _, c := range chain {
			if err := s.addCertificate(c.Content); err != nil {
				return err
			}
		}
	}
	return nil
}

// withoutJKSPassword gives a store the checksum of an empty password. The password protects only that checksum, and
// Java skips it if the configuration has none.
func withoutJKSPassword(data []byte) []byte {
	const salt = "Mighty Aphrodite" // The format prescribes it.
	entries := data[:max(0, len(data)-sha1.Size)]
	sum := sha1.Sum(slices.Concat([]byte(salt), entries))
	return slices.Concat(entries, sum[:])
}

// pemBlock does not need the line breaks that encoding/pem does, since a property loses them.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END (?:[A-Z0-9 ]+-----)?`)

func (s *store) readPEM(text string) error {
	blocks := pemBlock.FindAllStringSubmatch(text, -1)
	if len(blocks) == 0 {
		return errors.New("it is not in the format PEM, JKS or PKCS12")
	}
	for _, block := range blocks {
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(block[2]), ""))
		if s.wantsKey && strings.Contains(block[2], "DEK-Info") {
			der, err = decryptTraditionalKey(block[0], s.keyPassword)
		}
		switch kind := block[1]; {
		case kind != "CERTIFICATE" && !s.wantsKey:
			continue
		case err != nil:
		case kind == "CERTIFICATE":
			err = s.addCertificate(der)
		case kind == "PRIVATE KEY":
			err = s.addKey(x509.ParsePKCS8PrivateKey(der))
		case kind == "RSA PRIVATE KEY":
			err = s.addKey(x509.ParsePKCS1PrivateKey(der))
		case kind == "EC PRIVATE KEY":
			err = s.addKey(x509.ParseECPrivateKey(der))
		case kind == "ENCRYPTED PRIVATE KEY":
			s.encryptedKeys = append(s.encryptedKeys, der)
		}
		if err != nil {
			return err
		}
	}
	if len(s.certificates) == 0 && strings.Contains(text, "BEGIN TRUSTED CERTIFICATE") {
		return errors.New("it has OpenSSL's TRUSTED CERTIFICATE blocks; name a plain bundle, or convert the brokers' authority with 'openssl x509 -in FILE -out new.pem'")
	}
	return nil
}
