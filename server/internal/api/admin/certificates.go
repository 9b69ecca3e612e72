package admin

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// certificateNotice is also the threshold of the alert in cmd/internal/monitoring.
const certificateNotice = 14 * 24 * time.Hour

const renewCertificate = "Replace it, for example with 'stela cert'. The node reads the new files without a restart."

// A certificateState is what a node says about the first certificate of its chain to expire.
type certificateState struct {
	urgency int64
	problem string // continues "Node 1"; "" with certificateValid
}

// The urgencies of a certificate. Nodes send them to each other.
const (
	certificateValid      = iota // or the node has none, or does not tell
	certificateShortLived        // It expires soon, as it has since it was issued, and its renewal is not overdue.
	certificateExpiring
	certificateExpired
)

// judgeCertificate accepts nil for a node without TLS.
func judgeCertificate(c *x509.Certificate, now time.Time) certificateState {
	if c == nil || c.NotAfter.Sub(now) >= certificateNotice {
		return certificateState{}
	}
	what, at := "a certificate", c.NotAfter.UTC().Format(time.RFC3339)
	if c.IsCA {
		what = fmt.Sprintf("the CA certificate %q in its chain", c.Subject)
	}
	if now.After(c.NotAfter) {
		return certificateState{certificateExpired, fmt.Sprintf("has %s, which expired at %s", what, at)}
	}
	state := certificateState{certificateExpiring, fmt.Sprintf("has %s, which expires at %s", what, at)}
	// Programs that issue certificates for hours or days renew them after half or two thirds of that time.
	if !c.IsCA && c.NotAfter.Sub(now) > c.NotAfter.Sub(c.NotBefore)/4 {
		state.urgency = certificateShortLived
	}
	return state
}

func (c certificateState) write(w *rpc.Writer) {
	w.Int(c.urgency)
	writeTexts(w, c.problem)
}

func readCertificateState(r *rpc.Reader) certificateState {
	return certificateState{urgency: r.Int(), problem: readText(r)}
}

func describeExpiringCertificate(n *Report, _ *observations) string {
	return when(n.certificate.urgency == certificateExpiring, n.certificate.problem)
}

// findExpiredCertificate finds a node that new clients reject. It keeps its connections to the other nodes, and so its shards.
func (o *observations) findExpiredCertificate() (summary, nextStep string) {
	return o.findNodes(func(n *Report, _ *observations) string {
		return when(n.certificate.urgency == certificateExpired, n.certificate.problem+", so new connections to it fail")
	}, renewCertificate)
}
