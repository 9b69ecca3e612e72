package kafka

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

var (
	errTokensNotAllowed = errors.New("delegation tokens are for clients that have logged in without one")
	errNoToken          = errors.New("there is no such delegation token")
	errTokenOwner       = errors.New("the delegation token belongs to others")
	errTokenAccess      = errors.New("not authorized to create delegation tokens for this user")
	errTokenExpired     = errors.New("the delegation token has expired")
	errPrincipalType    = errors.New("the only type of principal is User")
)

const userType = "User"

// checkTokenAccess returns an error for clients that may not ask for anything about delegation tokens, as in Kafka: else a stolen
// one could be exchanged for another.
func (r *request) checkTokenAccess() error {
	if c := r.connection; c.server.config.Access == nil || c.client.Principal == access.Anonymous || c.session.Load().ByToken() {
		return errTokensNotAllowed
	}
	return nil
}

// milliseconds returns the value of a broker config.
func (r *request) milliseconds(key string) time.Duration {
	n, err := strconv.ParseInt(strings.TrimSpace(r.broker().View().BrokerValue(key)), 10, 64)
	if err != nil {
		return 0 // the configs have been checked
	}
	return period(n)
}

// period returns a number of milliseconds that a client chose, at most a hundred years.
func period(milliseconds int64) time.Duration {
	const most = 100 * 365 * 24 * time.Hour
	return time.Duration(min(milliseconds, most.Milliseconds())) * time.Millisecond
}

// CreateDelegationToken (key 38), versions 1 to 3.
//
// Behaviour: the token is the client's, or that of another user for whom it may create some. Its secret is what the client logs in
// with, as a password.
//
// Versions: 2 is flexible; 3 adds tokens for other users.

func createToken(r *request, in *kmsg.CreateDelegationTokenRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp, out.HMAC = -1, -1, -1, []byte{}
	requester := r.connection.client.Principal
	owner, err := tokenOwner(r, in)
	out.PrincipalType, out.PrincipalName = userType, owner.Name()
	out.TokenRequesterPrincipalType, out.TokenRequesterPrincipalName = userType, requester.Name()
	var renewers []access.Principal
	for i := range in.Renewers {
		if in.Renewers[i].PrincipalType != userType {
			err = errors.Join(err, errPrincipalType)
		}
		renewers = append(renewers, access.UserPrincipal(in.Renewers[i].PrincipalName))
	}
	var t *access.Token
	if err == nil {
		lifetime := r.milliseconds(meta.KeyDelegationTokenMaxMs)
		if in.MaxLifetimeMillis > 0 {
			lifetime = min(lifetime, period(in.MaxLifetimeMillis))
		}
		t, err = access.NewToken(owner, requester, renewers, r.broker().Now(), lifetime, r.milliseconds(meta.KeyDelegationTokenExpiryMs))
	}
	if err == nil {
		err = r.alterAccess(t.CreateRows())
	}
	if err == nil {
		// Deleting a user removes only the tokens that exist by then. This node now knows whether the
		// deletion came first. In that case the secret is withheld, even if the removal fails.
		if err = r.connection.session.Load().Check(); err != nil {
			_ = r.alterAccess(t.RemoveRows())
		}
	}
	if out.ErrorCode = r.code(err); err != nil {
		return out
	}
	out.TokenID, out.HMAC = t.ID, r.broker().View().Access().TokenSecret(t.ID)
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp = t.Issued.UnixMilli(), t.Expires.UnixMilli(), t.Latest.UnixMilli()
	return out
}

// tokenOwner returns for whom a token is asked.
func tokenOwner(r *request, in *kmsg.CreateDelegationTokenRequest) (access.Principal, error) {
	owner := r.connection.client.Principal
	if err := r.checkTokenAccess(); err != nil {
		return owner, err
	}
	if name := stringOrEmpty(in.OwnerPrincipalName); name != "" {
		if kind := stringOrEmpty(in.OwnerPrincipalType); kind != userType {
			return owner, errPrincipalType
		}
		owner = access.UserPrincipal(name)
	}
	return owner, nil
}

func guardCreateToken(r *request, in *kmsg.CreateDelegationTokenRequest, next func() *kmsg.CreateDelegationTokenResponse) *kmsg.CreateDelegationTokenResponse {
	owner, err := tokenOwner(r, in)
	if err != nil || owner == r.connection.client.Principal || r.allows(access.CreateTokens, access.User, string(owner)) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	out.ErrorCode, out.HMAC = r.code(errTokenAccess), []byte{}
	out.PrincipalType, out.PrincipalName = userType, owner.Name()
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp = -1, -1, -1
	return out
}

// changeableToken returns the token of a secret, if the client may change it. With anyOwner, that
// includes the tokens of other users.
func (r *request) changeableToken(secret []byte, anyOwner bool) (*access.Token, error) {
	if err := r.checkTokenAccess(); err != nil {
		return nil, err
	}
	t := r.broker().View().Access().TokenOf(secret)
	r.token = t
	switch {
	case t == nil:
		return nil, errNoToken
	case !anyOwner && !t.IsOf(r.connection.client.Principal):
		return nil, errTokenOwner
	}
	return t, nil
}

// setTokenExpiry lets a token that has not expired be valid from now on for a period.
func (r *request) setTokenExpiry(t *access.Token, after time.Duration) (timestamp int64, err error) {
	now := r.broker().Now()
	if !now.Before(t.Expires) {
		return -1, errTokenExpired
	}
	expires := t.Limit(now.Add(after))
	if !t.IsOf(r.connection.client.Principal) && expires.After(t.Expires) {
		return t.Expires.UnixMilli(), nil // An administrator may only shorten the validity.
	}
	err = r.alterAccess([]access.Row{t.ExpiryRow(expires)})
	if errors.Is(err, apierr.ErrInvalidRequest) || errors.Is(err, meta.ErrInvalidRequest) { // somebody has removed it meanwhile
		err = fmt.Errorf("%w: %w", errNoToken, err)
	}
	if err != nil {
		return -1, err
	}
	return expires.UnixMilli(), nil
}

// RenewDelegationToken (key 39), versions 1 and 2.
//
// Behaviour: lets a token be valid for longer, but not beyond its lifetime. Its owner, its renewers and whoever created it may do so.
//
// Versions: 2 is flexible.

func renewToken(r *request, in *kmsg.RenewDelegationTokenRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	out.ExpiryTimestamp = -1
	t, err := r.changeableToken(in.HMAC, false)
	if err == nil {
		after := period(in.RenewTimeMillis)
		if in.RenewTimeMillis < 0 {
			after = r.milliseconds(meta.KeyDelegationTokenExpiryMs)
		}
		out.ExpiryTimestamp, err = r.setTokenExpiry(t, after)
	}
	out.ErrorCode = r.code(err)
	return out
}

// ExpireDelegationToken (key 40), versions 1 and 2.
//
// Behaviour: changes until when a token is valid, or removes it when the period is negative. Connections that logged in with the
// token end when it expires. Unlike in Kafka, a client with Alter on the cluster may expire any token.
//
// Versions: 2 is flexible.

func expireToken(r *request, in *kmsg.ExpireDelegationTokenRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	out.ExpiryTimestamp = -1
	isAdministrator := r.connection.server.config.Access != nil && r.wouldAllow(access.Alter, access.Cluster, access.ClusterName)
	t, err := r.changeableToken(in.HMAC, isAdministrator)
	switch {
	case err != nil:
	case in.ExpiryPeriodMillis < 0:
		if err = r.alterAccess(t.RemoveRows()); err == nil {
			out.ExpiryTimestamp = r.broker().Now().UnixMilli()
		}
	default:
		out.ExpiryTimestamp, err = r.setTokenExpiry(t, period(in.ExpiryPeriodMillis))
	}
	out.ErrorCode = r.code(err)
	return out
}

// DescribeDelegationToken (key 41), versions 1 to 3.
//
// Behaviour: the tokens of some owners, or of all when none are named, with their secrets. The client sees its own, those that it may
// renew, and those that ACLs let it describe.
//
// Versions: 2 is flexible; 3 adds who created a token.

func describeTokens(r *request, in *kmsg.DescribeDelegationTokenRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	out.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	if err := r.checkTokenAccess(); err != nil {
		out.ErrorCode = r.code(err)
		return out
	}
	rules, now := r.broker().View().Access(), r.broker().Now()
	for t := range rules.Tokens() {
		if !now.Before(t.Expires) || in.Owners != nil && !asksForTokenOf(in.Owners, t) {
			continue
		}
		size := len(t.Owner) + len(t.Requester) + len(t.ID)
		detail := kmsg.NewDescribeDelegationTokenResponseTokenDetail()
		detail.Renewers = []kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{}
		for _, p := range t.Renewers {
			size += len(p)
			renewer := kmsg.NewDescribeDelegationTokenResponseTokenDetailRenewer()
			renewer.PrincipalType, renewer.PrincipalName = userType, p.Name()
			detail.Renewers = append(detail.Renewers, renewer)
		}
		if !r.reserveResponse(size) {
			return nil
		}
		detail.TokenID, detail.HMAC = t.ID, rules.TokenSecret(t.ID)
		detail.PrincipalType, detail.PrincipalName = userType, t.Owner.Name()
		detail.TokenRequesterPrincipalType, detail.TokenRequesterPrincipalName = userType, t.Requester.Name()
		detail.IssueTimestamp, detail.ExpiryTimestamp, detail.MaxTimestamp = t.Issued.UnixMilli(), t.Expires.UnixMilli(), t.Latest.UnixMilli()
		out.TokenDetails = append(out.TokenDetails, detail)
	}
	return out
}

func asksForTokenOf(owners []kmsg.DescribeDelegationTokenRequestOwner, t *access.Token) bool {
	for i := range owners {
		if owners[i].PrincipalType == userType && t.IsOf(access.UserPrincipal(owners[i].PrincipalName)) {
			return true
		}
	}
	return false
}

func guardDescribeTokens(r *request, _ *kmsg.DescribeDelegationTokenRequest, next func() *kmsg.DescribeDelegationTokenResponse) *kmsg.DescribeDelegationTokenResponse {
	out := next()
	rules := r.broker().View().Access()
	split(&out.TokenDetails, func(detail *kmsg.DescribeDelegationTokenResponseTokenDetail) bool {
		t := rules.Token(detail.TokenID)
		return t != nil && (t.IsOf(r.connection.client.Principal) ||
			r.wouldAllow(access.Describe, access.DelegationToken, t.ID) || r.wouldAllow(access.DescribeTokens, access.User, string(t.Owner)))
	})
	return out
}
