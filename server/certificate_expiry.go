package server

import (
	"crypto/x509"
	"time"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/metrics"
)

const day = 24 * time.Hour

// watchCertificate shows until when the node's certificate and its chain are valid, and warns in time.
func (s *Server) watchCertificate(own *certs.Certificates) {
	expiry := metrics.NewDesc(metrics.KindGauge, "stela_tls_certificate_expiry_timestamp_seconds",
		"When the node's certificate or a CA in its chain expires, in Unix time; only with TLS.")
	s.registry.Observe(func(tell metrics.Emit) { tell(expiry, float64(own.FirstToExpire().NotAfter.Unix())) })

	closed := make(chan struct{})
	s.addCloser("watch of the certificate", func() error {
		close(closed)
		return nil
	})
	// Ends with Close.
	s.serving.Go(func() {
		ticker := time.NewTicker(time.Hour)
		defer ticker.Stop()
		var warned expiryWarnings
		for {
			if certificate := own.FirstToExpire(); warned.due(certificate, time.Now()) {
				s.logger.Warn("the certificate of this node expires: replace it, for example with 'stela cert'; a restart is not necessary",
					"subject", certificate.Subject.String(), "expires", certificate.NotAfter, "certs", s.config.Certs)
			}
			select {
			case <-closed:
				return
			case <-ticker.C:
			}
		}
	})
}

// firstToExpire returns the certificate that limits the node's chain, or nil without TLS.
func (s *Server) firstToExpire() *x509.Certificate {
	if s.certificates == nil {
		return nil
	}
	return s.certificates.FirstToExpire()
}

// expiryWarnings remember which warnings there were about a certificate.
type expiryWarnings struct {
	expires time.Time
	count   int
}

// due reports whether it is time for another warning: 30 days, 7 days and 1 day before a certificate expires, then and each day after.
// What is renewed often gets none in the first half of its validity.
func (w *expiryWarnings) due(certificate *x509.Certificate, now time.Time) bool {
	left, validity := certificate.NotAfter.Sub(now), certificate.NotAfter.Sub(certificate.NotBefore)
	count := 0
	for _, before := range []time.Duration{30 * day, 7 * day, day} {
		if left <= min(before, validity/2) {
			count++
		}
	}
	if left <= 0 {
		count += 1 + int(-left/day)
	}
	if !certificate.NotAfter.Equal(w.expires) {
		*w = expiryWarnings{expires: certificate.NotAfter}
	}
	more := count > w.count
	w.count = max(w.count, count)
	return more
}
