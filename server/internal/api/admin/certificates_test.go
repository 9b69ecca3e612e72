package admin

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"
)

func TestHealthOfCertificates(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, test := range []struct {
		age, left       time.Duration
		isCA            bool
		status, warning string
	}{
		{800 * day, 15 * day, false, Healthy, ""},
		{800 * day, 13 * day, false, Degraded, "has a certificate, which expires at"},
		{800 * day, -time.Second, false, Unavailable, ""}, // The node's own report has the problem.
		{day, day, false, Healthy, "has a certificate, which expires at"},
		{day, time.Hour, false, Degraded, "has a certificate, which expires at"},
		{time.Hour, 2 * day, true, Degraded, `has the CA certificate "CN=x" in its chain, which expires at`},
	} {
		c := &x509.Certificate{Subject: pkix.Name{CommonName: "x"}, IsCA: test.isCA, NotBefore: now.Add(-test.age), NotAfter: now.Add(test.left)}
		seen := observations{nodes: []Report{{Node: 1, State: NodeReady, certificate: judgeCertificate(c, now)}}}
		d, _ := seen.diagnose()
		warnings := strings.Join(seen.warnings(&seen.nodes[0]), "; ")
		if d.Status != test.status || !strings.HasPrefix(warnings, test.warning) || (warnings == "") != (test.warning == "") {
			t.Errorf("%+v: got %+v and %q", test, d, warnings)
		}
	}
}
