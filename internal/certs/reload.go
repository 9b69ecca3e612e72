package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// checkInterval is the minimum time between two checks of the files.
const checkInterval = time.Second

// A watchedFile is a file that is loaded again when it changes.
type watchedFile struct {
	name string // empty if there is no such file
	// loaded is the version in use, and rejected is the last version that a warning was logged for.
	loaded, rejected fileVersion
}

// A fileVersion changes when a file is written again or replaced.
type fileVersion struct {
	modified, size int64
}

func (f *watchedFile) version() fileVersion {
	info, err := os.Stat(f.name)
	if err != nil {
		return fileVersion{size: -1}
	}
	return fileVersion{info.ModTime().UnixNano(), info.Size()}
}

func watch(name string) watchedFile {
	f := watchedFile{name: name}
	f.loaded = f.version()
	return f
}

// get returns the current certificates. The two files are reloaded independently, so that a bad
// certificate cannot keep a removed CA trusted.
func (c *Certificates) get() contents {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.checked) >= checkInterval {
		c.checked = time.Now()
		c.reload(&c.caFile, c.reloadCAs)
		c.reload(&c.ownFile, c.reloadOwn)
	}
	return c.current
}

// Reload reads the files again at once, even if their times and sizes are unchanged.
func (c *Certificates) Reload() {
	c.mu.Lock()
	for _, f := range []*watchedFile{&c.caFile, &c.ownFile} {
		if f.name != "" {
			*f = watchedFile{name: f.name}
		}
	}
	c.checked = time.Time{}
	c.mu.Unlock()
	c.get()
}

// reload calls load if a file has changed. A rejected file is tried again at every check, because
// its validity may begin or its CA may be added later.
func (c *Certificates) reload(f *watchedFile, load func() error) {
	version := f.version()
	if version == f.loaded {
		return
	}
	if err := load(); err == nil {
		f.loaded = version
		c.logger.Info("reloaded a certificate file", "file", f.name)
	} else if version != f.rejected {
		f.rejected = version
		c.logger.Warn("a changed certificate file cannot be used, so its previous contents stay in use: replace it", "file", f.name, "error", err)
	}
}

func (c *Certificates) reloadCAs() error {
	cas, complete, err := readCAs(c.caFile.name)
	switch {
	case err != nil:
		return err
	case !complete:
		// A file that is still being copied would otherwise look like the removal of a CA.
		return errors.New("a certificate in it is incomplete")
	case !slices.ContainsFunc(cas.list, func(ca *x509.Certificate) bool { return checkValidity(ca) == nil }):
		return checkValidity(cas.list[0])
	}
	c.current.cas = cas
	return nil
}

// authorities are the trusted CAs.
type authorities struct {
	list []*x509.Certificate // not empty
	pool *x509.CertPool
}

// readCAs reads a file of CAs. It skips certificates that it cannot parse, as crypto/x509 does.
func readCAs(name string) (cas *authorities, complete bool, err error) {
	rest, err := readPEM(name)
	if err != nil {
		return nil, false, err
	}
	cas = &authorities{pool: x509.NewCertPool()}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if ca, err := x509.ParseCertificate(block.Bytes); block.Type == "CERTIFICATE" && err == nil {
			cas.list = append(cas.list, ca)
			cas.pool.AddCert(ca)
		}
	}
	if len(cas.list) == 0 {
		return nil, false, fmt.Errorf("%s holds no certificate in PEM format", name)
	}
	return cas, !bytes.Contains(rest, []byte("-----BEGIN")), nil
}

func (c *Certificates) reloadOwn() error {
	pair, err := loadPair(c.ownFile.name, c.ownFile.name)
	if err != nil {
		return err
	}
	if err := c.checkUsable(pair.Leaf); err != nil {
		return err
	}
	if err := c.checkReplaces(&pair, c.current.certificate); err != nil {
		return err
	}
	c.current.certificate = &pair
	return nil
}

// checkUsable returns an error if every peer would reject a certificate.
func (c *Certificates) checkUsable(leaf *x509.Certificate) error {
	if err := checkValidity(leaf); err != nil {
		return err
	}
	unrestricted := len(leaf.ExtKeyUsage)+len(leaf.UnknownExtKeyUsage) == 0 || slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny)
	switch {
	case unrestricted:
	case c.serves && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth):
		return errors.New("the certificate lacks the extended key usage for servers")
	case (c.inCluster || !c.serves) && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth):
		return errors.New("the certificate lacks the extended key usage for clients")
	}
	return nil
}

func checkValidity(certificate *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(certificate.NotAfter):
		return fmt.Errorf("the certificate expired at %s", certificate.NotAfter.Format(time.RFC3339))
	case now.Before(certificate.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s", certificate.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// checkReplaces returns an error if peers that accept the old certificate would reject the new one.
func (c *Certificates) checkReplaces(next, old *tls.Certificate) error {
	if identity, err := NodeOf(old.Leaf); c.inCluster && err == nil {
		if got, err := NodeOf(next.Leaf); err != nil {
			return err
		} else if got != identity {
			return fmt.Errorf("the certificate is for %s, not for %s", got, identity)
		}
	}
	for _, host := range c.hosts {
		if old.Leaf.VerifyHostname(host) == nil && next.Leaf.VerifyHostname(host) != nil {
			return fmt.Errorf("the certificate is not valid for %s", host)
		}
	}
	// A server's certificate may come from a public CA that ca.pem has never listed.
	if cas := c.current.cas; c.serves && cas.verify(old) == nil {
		if err := cas.verify(next); err != nil {
			return fmt.Errorf("%s does not vouch for the certificate: %w", caFile, err)
		}
	}
	return nil
}

// verify returns an error unless a server's certificate has a valid chain to one of the CAs.
func (a *authorities) verify(pair *tls.Certificate) error {
	intermediates := x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if certificate, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(certificate)
		}
	}
	_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: a.pool, Intermediates: intermediates})
	return err
}

// KeepHosts names the hosts at which peers reach this side. A reloaded certificate must be valid
// for each of them that the certificate in use is valid for.
func (c *Certificates) KeepHosts(hosts ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hosts = hosts
}
