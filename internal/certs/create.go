package certs

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/private"
)

const (
	// caValidity is long because a new CA has to reach every client.
	caValidity = 10 * 365 * 24 * time.Hour
	// clockSkew is how far behind the clock of a machine may be that a new certificate is copied to.
	clockSkew = time.Hour
)

// DefaultValidity is how long certificates are valid. Some clients accept no more than these 825 days.
const DefaultValidity = 825 * 24 * time.Hour

// Set is what Create makes.
type Set struct {
	Cluster  string             // a name like a host's; default that of the certificates there, or "stela"
	Nodes    map[int32][]string // node to the hosts, names and IP addresses, at which clients and other nodes reach it
	Clients  []string           // names; the certificate of a single one is client.pem unless that is another's, and else client-NAME.pem
	Service  []string           // the hosts at which programs beside the nodes, such as the order services, serve clients; none: no certificate
	Validity time.Duration      // default DefaultValidity
}

// A Created is one certificate that Create wrote.
type Created struct {
	File    string    `json:"file"`
	For     string    `json:"for"`
	Hosts   []string  `json:"hosts,omitempty"`
	Expires time.Time `json:"expires"`
}

var (
	clusterName = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)
	clientName  = regexp.MustCompile(`^[A-Za-z0-9._@-]{1,64}$`)
)

// Create writes certificates into a directory, and a CA first if there is none. What was there for the same nodes and clients is
// replaced; nodes take it up by themselves.
func Create(folder string, set Set) ([]Created, error) {
	if err := set.prepare(folder); err != nil {
		return nil, err
	}
	ca, created, err := openCA(folder, set.Cluster)
	if err != nil {
		return nil, err
	}
	all, err := ca.issueSet(folder, set)
	if created != nil {
		all = slices.Insert(all, 0, *created)
	}
	return all, err
}

// prepare checks the set, fills in its defaults, and creates its directory.
func (set *Set) prepare(folder string) error {
	if set.Cluster == "" {
		set.Cluster = clusterOf(folder)
	}
	if !clusterName.MatchString(set.Cluster) {
		return fmt.Errorf("cluster name %q: use lower-case letters, digits, dots and dashes, at most 63", set.Cluster)
	}
	for _, name := range set.Clients {
		if !clientName.MatchString(name) {
			return fmt.Errorf("client name %q: use letters, digits and . _ @ -, at most 64", name)
		}
	}
	if set.Validity == 0 {
		set.Validity = DefaultValidity
	}
	return os.MkdirAll(folder, private.DirMode)
}

// issueSet writes the certificates of a prepared set.
func (a *authority) issueSet(folder string, set Set) ([]Created, error) {
	var all []Created
	for _, node := range slices.Sorted(maps.Keys(set.Nodes)) {
		identity := NodeIdentity{set.Cluster, node}
		c, err := a.issue(issued{
			file: filepath.Join(folder, nodeFile(node)), name: identity.String(), hosts: set.Nodes[node], uri: identity.uri(),
			usage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		}, set.Validity)
		if err != nil {
			return all, err
		}
		all = append(all, c)
	}
	for _, name := range set.Clients {
		c, err := a.issue(issued{
			file: fileOfClient(folder, name, len(set.Clients) == 1), name: name, usage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}, set.Validity)
		if err != nil {
			return all, err
		}
		all = append(all, c)
	}
	if len(set.Service) > 0 {
		c, err := a.issue(issued{
			file: filepath.Join(folder, serviceFile), name: "service", hosts: set.Service, // which is nobody's login
			usage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}, set.Validity)
		if err != nil {
			return all, err
		}
		all = append(all, c)
	}
	return all, nil
}

// An authority signs certificates.
type authority struct {
	certificate *x509.Certificate
	key         any
	// listed has the certificates in the CA's file, in DER. They may include its issuers, and unrelated CAs.
	listed [][]byte
}

// intermediates returns, in PEM format, the certificates that lead from an issued one to its root. A peer that trusts
// only the root needs them. They are the CA itself unless it is a root, and those of its issuers that its file has.
func (a *authority) intermediates() (chain []byte) {
	var unused []*x509.Certificate
	for _, der := range a.listed {
		if c, err := x509.ParseCertificate(der); err == nil && !c.Equal(a.certificate) {
			unused = append(unused, c)
		}
	}
	for current := a.certificate; !isIssuedBy(current, current); {
		chain = append(chain, encodeCertificate(current.Raw)...)
		i := slices.IndexFunc(unused, func(issuer *x509.Certificate) bool { return isIssuedBy(current, issuer) })
		if i < 0 {
			break
		}
		current = unused[i]
		unused = slices.Delete(unused, i, i+1)
	}
	return chain
}

func isIssuedBy(c, issuer *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, issuer.RawSubject) && c.CheckSignatureFrom(issuer) == nil
}

func caName(cluster string) string { return cluster + " CA" }

// readCA reads the CA in a directory.
func readCA(folder string) (*authority, error) {
	certificate, key := filepath.Join(folder, caFile), filepath.Join(folder, caKeyFile)
	pair, err := loadPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", certificate, key, err)
	}
	return &authority{certificate: pair.Leaf, key: pair.PrivateKey, listed: pair.Certificate}, nil
}

// openCA reads the directory's CA, or makes one, which it then returns as created.
func openCA(folder, cluster string) (*authority, *Created, error) {
	certificate, key := filepath.Join(folder, caFile), filepath.Join(folder, caKeyFile)
	switch hasCertificate, hasKey := exists(certificate), exists(key); {
	case hasCertificate && hasKey:
		ca, err := readCA(folder)
		return ca, nil, err
	case hasCertificate:
		return nil, nil, fmt.Errorf("%s has no key beside it: certificates are made where %s is", certificate, caKeyFile)
	case hasKey:
		return nil, nil, fmt.Errorf("%s has no certificate beside it: put %s back, or choose another directory", key, caFile)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: caName(cluster)}, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	private, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	ca := &authority{certificate: template, key: private}
	signed, err := ca.sign(template, private, caValidity)
	if err != nil {
		return nil, nil, err
	}
	if ca.certificate, err = x509.ParseCertificate(signed); err != nil {
		return nil, nil, err
	}
	encoded, err := encodeKey(private)
	if err != nil {
		return nil, nil, err
	}
	if err := errors.Join(writeFile(key, encoded, 0o600), writeFile(certificate, encodeCertificate(signed), 0o644)); err != nil {
		return nil, nil, err
	}
	return ca, &Created{File: certificate, For: template.Subject.CommonName, Expires: ca.certificate.NotAfter}, nil
}

// issued is what a certificate says, and its file.
type issued struct {
	file  string
	name  string
	hosts []string
	uri   *url.URL // of a node; nil for others
	usage []x509.ExtKeyUsage
}

// issue writes a certificate, its intermediates and its key into one file.
func (a *authority) issue(to issued, validity time.Duration) (Created, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: to.name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: to.usage,
	}
	if to.uri != nil {
		template.URIs = []*url.URL{to.uri}
	}
	for _, host := range to.hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	key, err := newKey()
	if err != nil {
		return Created{}, err
	}
	signed, err := a.sign(template, key, validity)
	if err != nil {
		return Created{}, fmt.Errorf("certificate for %s: %w", to.name, err)
	}
	encoded, err := encodeKey(key)
	if err != nil {
		return Created{}, err
	}
	if err := writeFile(to.file, slices.Concat(encodeCertificate(signed), a.intermediates(), encoded), 0o600); err != nil {
		return Created{}, err
	}
	return Created{File: to.file, For: to.name, Hosts: to.hosts, Expires: template.NotAfter}, nil
}

func (a *authority) sign(template *x509.Certificate, key *ecdsa.PrivateKey, validity time.Duration) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template.SerialNumber = serial
	template.NotBefore = time.Now().Add(-clockSkew)
	template.NotAfter = time.Now().Add(validity).Truncate(time.Second)
	if expires := a.certificate.NotAfter; a.certificate != template && template.NotAfter.After(expires) {
		template.NotAfter = expires
	}
	return x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
}

func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

func encodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// writeFile replaces a file at once, so that a node that reads it meanwhile finds the old one or the new one.
func writeFile(name string, b []byte, mode os.FileMode) error {
	temporary := name + ".new"
	if err := os.Remove(temporary); err != nil && !errors.Is(err, os.ErrNotExist) { // one that was left would keep its permissions
		return err
	}
	if err := os.WriteFile(temporary, b, mode); err != nil {
		return err
	}
	return os.Rename(temporary, name)
}
