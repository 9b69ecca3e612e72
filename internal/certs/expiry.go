package certs

import (
	"bytes"
	"crypto/x509"
	"slices"
)

// FirstToExpire returns the certificate with whose expiry peers stop accepting the own one: that one
// itself, an intermediate or a CA. It returns nil if there is no own certificate.
func (c *Certificates) FirstToExpire() *x509.Certificate {
	now := c.get()
	if now.certificate == nil {
		return nil
	}
	issuers := slices.Clone(now.cas.list)
	for _, der := range now.certificate.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			issuers = append(issuers, intermediate)
		}
	}
	return now.cas.firstToExpire(now.certificate.Leaf, issuers)
}

// firstToExpire follows the chains from a certificate itself, because crypto/x509 builds none that has
// expired. Peers need only one valid chain, so the one that lasts longest counts. A chain may end
// without one of the CAs, as that of a public CA does.
func (a *authorities) firstToExpire(certificate *x509.Certificate, issuers []*x509.Certificate) *x509.Certificate {
	if slices.ContainsFunc(a.list, certificate.Equal) {
		return certificate
	}
	var limit *x509.Certificate
	for i, issuer := range issuers {
		if !bytes.Equal(issuer.RawSubject, certificate.RawIssuer) || certificate.CheckSignatureFrom(issuer) != nil {
			continue
		}
		// Certificates may sign each other, so a chain uses each only once.
		first := a.firstToExpire(issuer, slices.Concat(issuers[:i], issuers[i+1:]))
		if limit == nil || first.NotAfter.After(limit.NotAfter) {
			limit = first
		}
	}
	if limit == nil || !limit.NotAfter.Before(certificate.NotAfter) {
		return certificate
	}
	return limit
}
