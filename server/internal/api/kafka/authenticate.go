package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// maxTokenBytes bounds what clients may send before they are authenticated.
	maxTokenBytes = access.MaxTokenBytes + 1<<10
	// loginTimeouts is how many times Limits.FirstRequest a client may take to authenticate, if it must.
	loginTimeouts = 3
	// accessTimeout bounds the wait for users and ACLs on a node that has just started.
	accessTimeout = 10 * time.Second
	// failedAuthenticationDelay makes guessing passwords slow.
	failedAuthenticationDelay = 100 * time.Millisecond
)

// authentication is what a connection has said of its client. It belongs to whoever handles the connection's requests, one at a
// time; the connection's mutex guards raw.
type authentication struct {
	exchange *access.Exchange // under way
	rejected bool             // the exchange has failed, and waits for the client to acknowledge that
	expires  time.Time        // zero: never
	raw      bool             // version 0 of SaslHandshake: what follows are the client's tokens, with nothing but their size
}

// identify takes the client's identity from its address and certificate, before the first request. A node that does not know yet
// which users and ACLs there are gives no verdict: the client tries again.
func (c *connection) identify() error {
	config := c.server.config.Access
	if config == nil {
		return nil
	}
	if config.Lease.IsStarting() {
		ctx, cancel := context.WithTimeout(c.ctx, c.server.config.Broker.Stretch(accessTimeout))
		defer cancel()
		if c.server.config.Broker.Metadata().AwaitMetadata(ctx); ctx.Err() != nil {
			return fmt.Errorf("users and ACLs are not known yet: %w", ctx.Err())
		}
	}
	c.client = access.Client{Principal: access.Anonymous, Host: access.CanonicalHost(c.remoteHost()[1:])}
	if certificate := network.PeerCertificate(c.conn); certificate != nil {
		c.client.Principal = config.PrincipalOf(certificate)
	}
	c.known.Store(c.client.Principal != access.Anonymous && c.client.Principal != access.Nobody)
	return nil
}

// nextDeadline returns until when the next request must begin. A client that must authenticate has loginTimeouts × FirstRequest for it,
// counted from the start of its connection.
func (c *connection) nextDeadline(start time.Time) time.Time {
	limits := &c.server.limits
	if config := c.server.config.Access; config != nil && config.Required && !c.known.Load() {
		return start.Add(loginTimeouts * limits.FirstRequest)
	}
	return time.Now().Add(limits.Idle)
}

// admit returns an error when a request may not be answered before the client has authenticated itself, or has done so again.
func (c *connection) admit(h header, size int) error {
	config := c.server.config.Access
	if config == nil {
		return nil
	}
	if err := c.checkLease(h.key); err != nil {
		return err
	}
	a := &c.authentication
	known, revoked := c.known.Load(), c.session.Load().Check()
	switch isSASL := slices.Contains([]int16{keySASLHandshake, keySASLAuthenticate, keyAPIVersions}, h.key); {
	case isSASL && (known || size <= maxTokenBytes):
		return nil
	case isSASL:
		return fmt.Errorf("%d bytes before authentication: %w", size, errMalformed)
	case !a.expires.IsZero() && time.Now().After(a.expires):
		return fmt.Errorf("%s did not authenticate again in time: %w", c.client.Principal, errNotAuthenticated)
	case revoked != nil:
		return revoked
	case a.exchange != nil:
		return fmt.Errorf("request of key %d instead of SaslAuthenticate: %w", h.key, errNotAuthenticated)
	case c.client.Principal == access.Nobody:
		config.LoginFailed(&c.client, c.server.apiByKey(h.key).name, "")
		return fmt.Errorf("the certificate's subject yields no valid user name: %w", errNotAuthenticated)
	case config.Required && !known:
		config.LoginFailed(&c.client, c.server.apiByKey(h.key).name, "")
		return fmt.Errorf("request of key %d: %w", h.key, errNotAuthenticated)
	}
	return nil
}

// startExchange begins an authentication.
func (c *connection) startExchange(mechanism string, raw bool) error {
	exchange, err := c.server.config.Access.Authenticator.Start(mechanism, network.IsTLS(c.conn), c.client.IsLocal())
	if err != nil {
		return fmt.Errorf("%w: %w", errMechanism, err)
	}
	c.authentication.exchange, c.authentication.rejected = exchange, false
	c.mu.Lock()
	c.authentication.raw = raw
	c.mu.Unlock()
	return nil
}

// step answers a token of the client. An error ends the connection, once the client has been told.
func (c *connection) step(token []byte) (response []byte, err error) {
	a, exchange := &c.authentication, c.authentication.exchange
	response, principal, err := a.exchange.Step(c.ctx, token)
	if err == nil && principal == "" {
		return response, nil
	}
	if err == nil && c.session.Load() != nil && principal != c.client.Principal {
		response, err = nil, fmt.Errorf("%s cannot become %s: %w", c.client.Principal, principal, access.ErrAuthentication)
	}
	if err != nil && !a.rejected {
		// Many clients disconnect instead of acknowledging a rejection, so it is recorded first.
		a.rejected = true
		c.server.metrics.FailedAuthentications.Add(1)
		c.server.clientLog.warn("kafka: authentication failed", "remote", c.conn.RemoteAddr(), "mechanism", exchange.Mechanism, "error", truncateString(err.Error(), maxMessageBytes))
		c.server.config.Access.LoginFailed(&c.client, exchange.Mechanism, exchange.ClaimedUser())
	}
	if err != nil && response != nil {
		return response, nil
	}
	a.exchange = nil
	if err != nil {
		timer := time.NewTimer(failedAuthenticationDelay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-c.ctx.Done():
		}
		return nil, err
	}
	c.client.Principal = principal
	c.session.Store(exchange.Session())
	c.known.Store(true)
	expires := exchange.Expires()
	if most := c.server.config.Access.MaxSession; most > 0 && (expires.IsZero() || time.Until(expires) > most) {
		expires = time.Now().Add(most)
	}
	a.expires = expires
	c.mu.Lock()
	a.raw = false
	c.mu.Unlock()
	return response, nil
}

// expectsToken reports whether the next thing the client says is a token without a request around it.
func (c *connection) expectsToken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.authentication.raw
}

// token reads and answers a token without a request around it.
func (c *connection) token(size uint32) error {
	if err := c.waitUntil(func() bool { return !c.busy }); err != nil {
		return err
	}
	if size > maxTokenBytes {
		return fmt.Errorf("SASL token of %d bytes: %w", size, errMalformed)
	}
	token := make([]byte, size)
	c.reader.remaining = int(size)
	if err := c.reader.read(token); err != nil {
		return err
	}
	response, err := c.step(token)
	if err != nil {
		return err
	}
	return c.writeBytes(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
}

var errNotAuthenticated = errors.New("the client has to authenticate first, with security.protocol=SASL_SSL or a certificate")
