package server

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// maxUnmatchableWarnings bounds the log lines about ACLs that no certificate matches.
const maxUnmatchableWarnings = 20

// warnAboutOAuth warns about token settings that have no effect.
func (s *Server) warnAboutOAuth() {
	oauth := s.config.oauth()
	switch {
	case oauth.KeysURL == "" && oauth.Issuer == "" && len(oauth.Audiences) == 0:
	case s.config.Auth == AuthOff:
		s.logger.Warn("the settings sasl.oauthbearer.* have no effect because authentication is off", "to_require", "--auth required")
	case oauth.KeysURL == "":
		s.logger.Warn("no tokens are accepted because the provider's keys are not configured", "set", meta.KeyOAuthKeysURL)
	}
}

// warnAboutSuperUsers warns about super users that are probably misspelled, since no client would
// have their rights.
func (s *Server) warnAboutSuperUsers(superUsers []access.Principal) {
	for _, p := range superUsers {
		if name, isUser := strings.CutPrefix(string(p), "User:"); !isUser || name != strings.TrimSpace(name) || strings.Contains(name, "User:") || name == "*" {
			s.logger.Warn("this super user matches no client: write "+meta.KeySuperUsers+" as User:admin;User:ops", "principal", p)
		}
	}
}

// warnAboutCertificateUsers warns about surprises of the default mapping from certificates to users.
func (s *Server) warnAboutCertificateUsers(control *access.Control, mapping access.PrincipalMapping) {
	if _, hasRules := s.config.BrokerConfigs[meta.KeyPrincipalMappingRules]; hasRules || control == nil || s.config.ClientCerts == ClientCertsNone {
		return
	}
	superUsers := control.Authorizer.SuperUsers
	if foreign := s.certificates.ForeignCAs(); len(foreign) > 0 && len(superUsers) > 0 && s.config.namesSuperUsers() {
		s.logger.Warn("every certificate of these CAs whose common name is that of a super user may do everything: "+
			"set "+meta.KeyPrincipalMappingRules+" to accept only your own subjects", "cas", foreign, meta.KeySuperUsers, superUsers)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.addCloser("check of the ACLs", func() error {
		cancel()
		return nil
	})
	// Ends when the node knows the ACLs, or with Close.
	s.serving.Go(func() {
		if s.broker.Metadata().AwaitMetadata(ctx); ctx.Err() == nil {
			s.warnAboutUnmatchable(mapping, control.Authorizer.Rules(), superUsers)
		}
	})
}

// warnAboutUnmatchable names the principals of ACLs and super users that are written as a subject,
// although the user of a certificate is its common name.
func (s *Server) warnAboutUnmatchable(mapping access.PrincipalMapping, rules *access.Rules, superUsers []access.Principal) {
	acls := map[access.Principal]int{}
	for _, p := range superUsers {
		acls[p] = 0
	}
	for acl := range rules.ACLs() {
		acls[acl.Principal]++
	}
	for user := range rules.Users() {
		delete(acls, access.UserPrincipal(user)) // This user logs in with a password.
	}
	found := 0
	for _, p := range slices.Sorted(maps.Keys(acls)) {
		instead, unmatchable := mapping.Unmatchable(p)
		if !unmatchable {
			continue
		}
		if found++; found > maxUnmatchableWarnings {
			continue
		}
		details := []any{"principal", p, "acls", acls[p], "super_user", slices.Contains(superUsers, p)}
		if instead != "" {
			details = append(details, "use", instead)
		}
		s.logger.Warn("no certificate matches this principal, because a certificate's user is its common name: "+
			"grant and deny by the common name, or set "+meta.KeyPrincipalMappingRules, details...)
	}
	if found > maxUnmatchableWarnings {
		s.logger.Warn("more principals match no certificate: see 'stela acl list'", "principals", found-maxUnmatchableWarnings)
	}
}
