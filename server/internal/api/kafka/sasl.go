package kafka

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	keySASLHandshake    = 17
	keySASLAuthenticate = 36
)

// SaslHandshake (key 17), versions 0 and 1.
//
// Behaviour: chooses a mechanism. Without authentication none is enabled, and every handshake is refused.
//
// Versions: after 0 the client's tokens follow without a request around them.

func saslHandshake(r *request, in *kmsg.SASLHandshakeRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.SASLHandshakeResponse)
	out.SupportedMechanisms = []string{}
	config := r.connection.server.config.Access
	if config == nil {
		out.ErrorCode = r.code(errMechanism)
		return out
	}
	out.SupportedMechanisms = config.Authenticator.Mechanisms(network.IsTLS(r.connection.conn), r.connection.client.IsLocal())
	out.ErrorCode = r.code(r.connection.startExchange(in.Mechanism, in.Version == 0))
	return out
}

// SaslAuthenticate (key 36), versions 0 to 2.
//
// Behaviour: carries the mechanism's tokens. A client that fails is told so, and its connection closed.
//
// Versions: in 1, the last response of a login says after how many milliseconds the client must authenticate again (KIP-368);
// 2 is flexible.

func saslAuthenticate(r *request, in *kmsg.SASLAuthenticateRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	out.SASLAuthBytes = []byte{}
	if r.connection.authentication.exchange == nil {
		out.ErrorCode, out.ErrorMessage = r.code(errNotAuthenticating), errorMessage(errNotAuthenticating)
		return out
	}
	response, err := r.connection.step(in.SASLAuthBytes)
	if err != nil {
		// The details are only for the log. Clients give up after SASL_AUTHENTICATION_FAILED, so an outage
		// of the identity provider has a retriable code.
		cause := errAuthentication
		if errors.Is(err, access.ErrProviderUnavailable) {
			cause = access.ErrProviderUnavailable
		}
		out.ErrorCode, out.ErrorMessage = r.code(cause), errorMessage(cause)
		r.closeAfter = err
		return out
	}
	if response != nil {
		out.SASLAuthBytes = response
	}
	// Before the last step, expires belongs to the previous login. librdkafka would start another login in the middle of this one.
	if a := &r.connection.authentication; a.exchange == nil && !a.expires.IsZero() {
		out.SessionLifetimeMillis = max(1, time.Until(a.expires).Milliseconds()) // 0 would say that it never ends
	}
	return out
}
