package scripts

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/stela-db/stela/internal/charset"
)

// tls returns the TLS settings.
func (p properties) tls() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	trusted := &store{password: p.get("ssl.truststore.password")}
	if name := p.either("ssl.truststore.certificates", "ssl.truststore.location", "ssl.ca.location"); p.get(name) != "" {
		if err := p.load(trusted, name); err != nil {
			return nil, err
		}
		if len(trusted.certificates) == 0 {
			return nil, wrongSetting(name, "has no certificate; name the store with the brokers' authority")
		}
		config.RootCAs = poolOf(trusted.certificates)
	}
	const hostCheck = "ssl.endpoint.identification.algorithm"
	if _, ok := p[hostCheck]; ok && (p.get(hostCheck) == "" || p.get(hostCheck) == "none") {
		// Go can omit the check of the host name only by replacing the whole verification.
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error {
			_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: poolOf(state.PeerCertificates[1:])})
			return err
		}
	}
	var err error
	config.Certificates, err = p.clientCertificates()
	return config, err
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

func (p properties) clientCertificates() ([]tls.Certificate, error) {
	chain, key := p.either("ssl.keystore.certificate.chain", "ssl.keystore.location", "ssl.certificate.location"), p.either("ssl.keystore.key", "ssl.key.location")
	if p.get(chain)+p.get(key) == "" {
		return nil, nil
	}
	own := &store{password: p.get("ssl.keystore.password"), keyPassword: p.get(p.either("ssl.key.password", "ssl.keystore.password")), wantsKey: true}
	if err := cmp.Or(p.load(own, chain), p.load(own, key)); err != nil {
		return nil, err
	}
	signer, ok := own.key.(crypto.Signer)
	if !ok || len(own.certificates) == 0 {
		return nil, wrongSetting(chain, "needs both a certificate and its private key")
	}
	if public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(own.certificates[0].PublicKey) {
		return nil, wrongSetting(chain, "must begin with the certificate of the private key")
	}
	pair := tls.Certificate{PrivateKey: signer}
	for _, c := range own.certificates {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return []tls.Certificate{pair}, nil
}

// A store collects the contents of a trust store or a key store.
type store struct {
	password, keyPassword string
	wantsKey              bool

	certificates []*x509.Certificate
	key          any
}

// load adds the file that a setting names, or the PEM text that it holds.
func (p properties) load(s *store, name string) error {
	var err error
	switch value := p.get(name); {
	case value == "":
	case strings.HasSuffix(name, ".location"):
		err = s.readFile(value)
	default:
		err = s.readPEM(value)
	}
	if err != nil {
		return wrongSetting(name, "cannot be read: %v", err)
	}
	return nil
}

var errStorePassword = errors.New("the store's password is wrong or missing")

// readFile goes by the contents, because keytool writes PKCS12 even to a file that is declared as JKS.
func (s *store) readFile(path string) error {
	const jksMagic, derSequence = "\xfe\xed\xfe\xed", "\x30"
	data, err := os.ReadFile(path)
	switch {
	case err != nil:
		return err
	case bytes.HasPrefix(data, []byte(jksMagic)):
		return s.readJKS(data)
	case bytes.HasPrefix(data, []byte(derSequence)) && !pemBlock.Match(data):
		return s.readPKCS12(data)
	}
	if data, err = charset.ReadLatin1File(path); err != nil {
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

func (s *store) readJKS(data []byte) error {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	// The password protects only the checksum at the end. Without one, Java skips that, too.
	switch err := jks.Load(bytes.NewReader(data), []byte(s.password)); {
	case err == nil:
	case !strings.Contains(err.Error(), "invalid digest"):
		return err
	case s.password != "":
		return errStorePassword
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
		case s.key != nil:
			return errors.New("it has several keys; copy one to a new store with 'keytool -importkeystore -srcalias'")
		default:
			entry, err := jks.GetPrivateKeyEntry(alias, []byte(s.keyPassword))
			if err != nil {
				return fmt.Errorf("%w; check ssl.key.password", err)
			}
			if s.key, err = x509.ParsePKCS8PrivateKey(entry.PrivateKey); err != nil {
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

func (s *store) readPKCS12(data []byte) error {
	key, leaf, others, err := pkcs12.DecodeChain(data, s.password)
	if err == nil {
		s.key, s.certificates = key, append([]*x509.Certificate{leaf}, others...)
	} else if !s.wantsKey {
		s.certificates, err = pkcs12.DecodeTrustStore(data, s.password)
	}
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return errStorePassword
	}
	return err
}

// pemBlock does not need the line breaks that encoding/pem does, since a property loses them.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END `)

func (s *store) readPEM(text string) error {
	blocks := pemBlock.FindAllStringSubmatch(text, -1)
	if len(blocks) == 0 {
		return errors.New("it is not in the format PEM, JKS or PKCS12")
	}
	for _, block := range blocks {
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(block[2]), ""))
		switch kind := block[1]; {
		case kind != "CERTIFICATE" && !s.wantsKey:
			continue
		case strings.Contains(block[2], "DEK-Info"):
			err = errors.New("the key has an obsolete encryption; convert it with 'openssl pkcs8 -topk8'")
		case err != nil:
		case kind == "CERTIFICATE":
			err = s.addCertificate(der)
		case kind == "PRIVATE KEY":
			s.key, err = x509.ParsePKCS8PrivateKey(der)
		case kind == "RSA PRIVATE KEY":
			s.key, err = x509.ParsePKCS1PrivateKey(der)
		case kind == "EC PRIVATE KEY":
			s.key, err = x509.ParseECPrivateKey(der)
		case kind == "ENCRYPTED PRIVATE KEY":
			if s.key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(s.keyPassword)); err != nil {
				err = errors.New("the key cannot be decrypted; check ssl.key.password, or convert the key with 'openssl pkcs8 -topk8 -v2 aes256'")
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
