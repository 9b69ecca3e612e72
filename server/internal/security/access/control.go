package access

import (
	"crypto/x509"
	"time"
)

// Control is who may connect to a node, and do what. A nil one lets everybody do everything.
type Control struct {
	Authenticator *Authenticator
	Authorizer    *Authorizer
	// Auditor records refusals and administrative actions; nil: nobody does.
	Auditor Auditor
	// Lease says whether the users and ACLs are recent enough to be applied; nil: they always are.
	Lease *Lease
	// Required keeps out those who do not say who they are.
	Required bool
	// PrincipalOf returns whom a client's certificate is for.
	PrincipalOf func(*x509.Certificate) Principal
	// MaxSession is after how long Kafka clients must authenticate again; 0: never.
	MaxSession time.Duration
}

// Close ends what logins wait for. It is called before the front ends are closed, which wait for them.
func (c *Control) Close() error {
	if c != nil && c.Authenticator.OAuth != nil {
		c.Authenticator.OAuth.Close()
	}
	return nil
}
