package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/internal/security/auditlog"
)

// Auth is whether clients have to say who they are.
type Auth string

// The values of Auth. ACLs decide what clients may do who have logged in.
const (
	AuthOff      Auth = "off"      // everybody may do everything
	AuthOptional Auth = "optional" // so may those who have not logged in
	AuthRequired Auth = "required"
)

func (c Config) validateAuth() error {
	if all := []Auth{AuthOff, AuthOptional, AuthRequired}; !slices.Contains(all, c.Auth) {
		return fmt.Errorf("auth %q: use one of %s", c.Auth, join(all))
	}
	if _, err := c.principalMapping(); err != nil {
		return fmt.Errorf("%s: %w", meta.KeyPrincipalMappingRules, err)
	}
	if oauth := c.oauth(); oauth.KeysURL != "" {
		if err := oauth.Check(); err != nil {
			return fmt.Errorf("%s: %w", meta.KeyOAuthKeysURL, err)
		}
	}
	_, err := c.superUsers()
	return err
}

// principalMapping returns the rules that turn client certificates into users.
func (c Config) principalMapping() (access.PrincipalMapping, error) {
	if text, set := c.BrokerConfigs[meta.KeyPrincipalMappingRules]; set {
		return access.ParsePrincipalMapping(text)
	}
	if !c.namesSuperUsers() {
		return access.ReservingPrincipalMapping(), nil
	}
	return access.DefaultPrincipalMapping(), nil
}

// namesSuperUsers reports whether the operator has chosen the super users; see access.Administrator.
func (c Config) namesSuperUsers() bool {
	_, set := c.BrokerConfigs[meta.KeySuperUsers]
	return set
}

// superUsers returns those who may do everything.
func (c Config) superUsers() ([]access.Principal, error) {
	var users []access.Principal
	for text := range strings.SplitSeq(c.brokerValue(meta.KeySuperUsers), ";") {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		if _, name, ok := strings.Cut(text, ":"); !ok || name == "" {
			return nil, fmt.Errorf("%s: %q is not like User:admin; several are separated by semicolons", meta.KeySuperUsers, text)
		}
		users = append(users, access.Principal(text))
	}
	return users, nil
}

// oauth returns which tokens are accepted. Without a URL of keys there are none.
func (c Config) oauth() access.OAuthConfig {
	return access.OAuthConfig{
		KeysURL:      c.brokerValue(meta.KeyOAuthKeysURL),
		Audiences:    splitList(c.brokerValue(meta.KeyOAuthAudience)),
		Issuer:       strings.TrimSpace(c.brokerValue(meta.KeyOAuthIssuer)),
		SubjectClaim: c.brokerValue(meta.KeyOAuthSubjectClaim),
		ClockSkew:    time.Duration(c.brokerNumber(meta.KeyOAuthClockSkew)) * time.Second,
	}
}

// CheckTokenScope returns an error if the node accepts tokens of an OpenID provider without
// checking both their issuer and their audience. Providers sign for many tenants and applications
// with the same keys. New returns this error too.
func (c Config) CheckTokenScope() error {
	oauth := c.oauth()
	var missing []string
	if oauth.Issuer == "" {
		missing = append(missing, meta.KeyOAuthIssuer)
	}
	if len(oauth.Audiences) == 0 {
		missing = append(missing, meta.KeyOAuthAudience)
	}
	if oauth.KeysURL == "" || len(missing) == 0 || c.withDefaults().Auth == AuthOff {
		return nil
	}
	return fmt.Errorf("tokens that were issued for other systems can log in, even as a super user: set %s", strings.Join(missing, " and "))
}

// splitList returns the elements of a list that is separated by commas.
func splitList(text string) []string {
	var all []string
	for element := range strings.SplitSeq(text, ",") {
		if element = strings.TrimSpace(element); element != "" {
			all = append(all, element)
		}
	}
	return all
}

// rulesLease is how long a node applies its users and ACLs after the controller has confirmed them.
// It outlasts an election.
const rulesLease = 5 * time.Second

// openAccess prepares who may do what; nil when everybody may do everything.
func (s *Server) openAccess() (*access.Control, error) {
	s.warnAboutOAuth()
	if s.config.Auth == AuthOff {
		return nil, nil //nolint:nilnil // there is no access control
	}
	rules := func() *access.Rules { return s.broker.View().Access() }
	authenticator, err := access.NewAuthenticator(rules)
	if err != nil {
		return nil, err
	}
	authenticator.Clock, authenticator.ReservesAdministrator = s.broker.Now, !s.config.namesSuperUsers()
	if oauth := s.config.oauth(); oauth.KeysURL != "" {
		if authenticator.OAuth, err = access.NewOAuth(oauth); err != nil {
			return nil, err
		}
	}
	superUsers, err := s.config.superUsers()
	if err != nil {
		return nil, err
	}
	mapping, err := s.config.principalMapping()
	if err != nil {
		return nil, err
	}
	control := &access.Control{
		Authenticator: authenticator,
		Authorizer: &access.Authorizer{
			Rules: rules, SuperUsers: superUsers, AllowAnonymous: s.config.Auth == AuthOptional,
			AllowWithoutACL: isTrue(s.config.brokerValue(meta.KeyAllowEveryone)),
		},
		Required:    s.config.Auth == AuthRequired,
		PrincipalOf: mapping.Principal,
		MaxSession:  time.Duration(s.config.brokerNumber(meta.KeyConnectionsMaxReauthMs)) * time.Millisecond,
	}
	if s.replication.Roster().Listens() { // A single node is its own controller.
		control.Lease = access.StartLease(s.replication.Stretch(rulesLease), s.broker.ConfirmMetadata, s.logger)
		s.addCloser("lease of the access rules", control.Lease.Close)
	}
	s.warnAboutSuperUsers(superUsers)
	s.warnAboutCertificateUsers(control, mapping)
	return control, nil
}

// openAudit has refusals and administrative actions recorded, if there is access control.
func (s *Server) openAudit(control *access.Control) {
	counted := metrics.NewAudit(s.registry)
	if control == nil {
		return
	}
	recorded := auditlog.Open(auditlog.Config{
		Node: s.config.Node, Topic: s.broker, Logger: s.logger, Metrics: counted, Now: s.config.Clock,
		AnswerTimeout:   s.replication.Stretch(auditlog.DefaultAnswerTimeout),
		IsAdministrator: func(c *access.Client) bool { return control.Authorizer.Allows(c, access.Alter, access.TheCluster) },
	})
	control.Auditor = recorded
	s.addCloser("audit log", recorded.Close)
}
