package kafka_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

// An accessRule says who may send a request: a row of TestAccessMatrix. An API key has one for each kind of thing that it is asked for.
type accessRule struct {
	name string // if the key has several rules
	from int16  // the first version that can ask for this
	to   int16  // the last one; 0: the newest
	// request returns the request, about the topic, group or other resource of this name.
	request func(a *apiTest, name string) kmsg.Request
	// prepare makes the request possible again, as an administrator, when it has changed something.
	prepare func(a *apiTest, name string)
	// before returns a request that the user sends first, to open a session. Its response is ignored.
	before func(a *apiTest, name string) kmsg.Request
	// needs are the permissions that the request needs, all of them. More lists are alternatives to the first. The refusal is of the
	// first one that is missing.
	needs [][]permission
	// code returns the error code from where the answer has the refusal, or hidden when it leaves out what the client may not see.
	code func(kmsg.Response) int16
	// passes are the codes of a request that is allowed; none: 0.
	passes []int16
	// open is for requests that authentication itself consists of.
	open bool
}

// hidden is the code of an answer that does not mention the resource.
const hidden = -1000

// A permission is an operation on the resource that a request is about, and the error code of the refusal without it.
type permission struct {
	operation access.Operation
	resource  access.ResourceType
	refusal   int16
}

func allOf(all ...permission) [][]permission { return [][]permission{all} }

func anyOf(all ...permission) (out [][]permission) {
	for _, p := range all {
		out = append(out, []permission{p})
	}
	return out
}

// codeOf makes accessRule.code of a function that takes its own type of response.
func codeOf[T kmsg.Response](code func(T) int16) func(kmsg.Response) int16 {
	return func(out kmsg.Response) int16 { return code(out.(T)) }
}

// firstError returns the first code that is not 0.
func firstError(codes ...int16) int16 {
	for _, code := range codes {
		if code != 0 {
			return code
		}
	}
	return 0
}

func hiddenUnless(shown bool) int16 {
	if shown {
		return 0
	}
	return hidden
}

// TestAccessMatrix tests every API key that ApiVersions reports, in every version: without credentials, with wrong ones, without
// permission, with each of the permissions alone, with exactly those that Kafka documents, with all but these, after they have been
// revoked, and after reconnects. A key needs a rule in accessRules.
func TestAccessMatrix(t *testing.T) {
	n := newSecuredNode(t)
	told := roundTrip(t, n.dial(t, false), kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse)
	rules := shareRules(transactionRules(accessRules()))
	if len(told.ApiKeys) < 33 {
		t.Errorf("%d keys are reported", len(told.ApiKeys))
	}
	t.Run("keys", func(t *testing.T) {
		for _, key := range told.ApiKeys {
			if len(rules[key.ApiKey]) == 0 {
				t.Errorf("%s (key %d) has no rule in accessRules", kmsg.NameForKey(key.ApiKey), key.ApiKey)
			}
			for i := range rules[key.ApiKey] {
				rule := &rules[key.ApiKey][i]
				t.Run(kmsg.NameForKey(key.ApiKey)+"/"+rule.name, func(t *testing.T) {
					t.Parallel()
					first, last := max(rule.from, key.MinVersion), key.MaxVersion
					if key.ApiKey == 0 {
						first = 3 // earlier ones are reported for librdkafka only
					}
					if rule.to > 0 {
						last = rule.to
					}
					c := newAccessCase(t, n, rule, fmt.Sprintf("matrix-%d-%d", key.ApiKey, i))
					c.version = last
					c.unauthenticated()
					for c.version = first; c.version <= last; c.version++ {
						c.authenticated()
					}
				})
			}
		}
	})
}

// An accessCase tests one rule, with a user and resources of its own.
type accessCase struct {
	testing.TB
	node    *securedNode
	rule    *accessRule
	name    string   // of the user and of the resources
	admin   *apiTest // may do everything
	conn    net.Conn // the user's
	version int16
}

func newAccessCase(t *testing.T, n *securedNode, rule *accessRule, name string) *accessCase {
	t.Helper()
	c := &accessCase{TB: t, node: n, rule: rule, name: name, admin: &apiTest{TB: t, conn: n.dial(t, true), version: 7}}
	c.admin.topic(name)
	committed := roundTrip(t, c.admin.conn, c.admin.commitRequest(name, name, 5)).(*kmsg.OffsetCommitResponse)
	c.admin.code("commit", committed.Topics[0].Partitions[0].ErrorCode, 0)
	n.addUser(produceTimeout(t), name, "secret")
	return c
}

func (c *accessCase) request() kmsg.Request {
	if c.rule.prepare != nil {
		c.rule.prepare(c.admin, c.name)
	}
	in := c.rule.request(c.admin, c.name)
	in.SetVersion(c.version)
	return in
}

// unauthenticated tests a client that has not logged in, and one that could not.
func (c *accessCase) unauthenticated() {
	c.Helper()
	conn := c.node.dial(c, false)
	if c.rule.open {
		c.expect("without credentials", roundTrip(c, conn, c.request()), 0)
	} else if err := c.closes(conn); err != nil {
		c.Errorf("without credentials: %v", err)
	}
	conn = c.node.dial(c, false)
	if code := logIn(c, conn, c.name, "wrong"); code != 58 {
		c.Errorf("log in with a wrong password: code %d, wanted 58", code)
	}
	if err := c.closes(conn); err != nil {
		c.Errorf("after a wrong password: %v", err)
	}
}

// closes returns an error unless the node closes the connection instead of answering the request.
func (c *accessCase) closes(conn net.Conn) error {
	_ = write(conn, c.request()) // fails if the connection is closed already
	if err := conn.SetReadDeadline(time.Now().Add(longest)); err != nil {
		return err
	}
	switch n, err := conn.Read(make([]byte, 1)); {
	case n > 0:
		return errors.New("the request was answered")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("the connection was not closed")
	}
	return nil
}

// authenticated tests a client that has logged in, with all sorts of ACLs.
func (c *accessCase) authenticated() {
	c.Helper()
	c.reconnect()
	if len(c.rule.needs) == 0 {
		c.try("without permission", 0)
		return
	}
	c.set(nil, nil)
	refusal := c.rule.needs[0][0].refusal
	c.try("without permission", refusal)
	for _, needs := range c.rule.needs {
		for i, missing := range needs {
			if len(needs) > 1 {
				c.set(slices.Concat(needs[:i], needs[i+1:]), nil)
				c.try(fmt.Sprintf("without %s on the %s", missing.operation, missing.resource), missing.refusal)
			}
		}
		c.set(needs, nil)
		c.try(fmt.Sprintf("with %v", needs), 0)
	}
	c.reconnect()
	c.try("after a reconnect", 0)
	c.set(nil, nil)
	c.try("after the permission was revoked", refusal)
	c.reconnect()
	c.try("after that and a reconnect", refusal)
	if len(c.rule.needs) == 1 {
		for _, denied := range c.rule.needs[0] {
			c.set(everything, []permission{denied})
			c.try(fmt.Sprintf("with everything but %s on the %s", denied.operation, denied.resource), denied.refusal)
		}
		return
	}
	var denied []permission // alternatives differ in their last permission
	for _, needs := range c.rule.needs {
		denied = append(denied, needs[len(needs)-1])
	}
	c.set(everything, denied)
	c.try(fmt.Sprintf("with everything but %v", denied), denied[0].refusal)
}

var everything = []permission{
	{operation: access.All, resource: access.Topic},
	{operation: access.All, resource: access.Group},
	{operation: access.All, resource: access.Cluster},
	{operation: access.All, resource: access.TransactionalID},
	{operation: access.All, resource: access.User},
}

// reconnect logs in on a new connection.
func (c *accessCase) reconnect() {
	c.Helper()
	if c.conn != nil {
		_ = c.conn.Close()
	}
	c.conn = c.node.dial(c, false)
	if code := logIn(c, c.conn, c.name, "secret"); code != 0 {
		c.Fatalf("log in: code %d", code)
	}
}

// try sends the request and compares the code in the answer.
func (c *accessCase) try(how string, want int16) {
	c.Helper()
	in := c.request()
	if c.rule.before != nil {
		roundTrip(c, c.conn, c.rule.before(c.admin, c.name))
	}
	c.expect(how, roundTrip(c, c.conn, in), want)
}

func (c *accessCase) expect(how string, out kmsg.Response, want int16) {
	c.Helper()
	code := c.rule.code(out)
	if want == 0 && slices.Contains(c.rule.passes, code) || want == code && (want != 0 || c.rule.passes == nil) {
		return
	}
	c.Errorf("version %d %s: code %d, wanted %d: %+v", c.version, how, code, want, out)
}

// set replaces the user's ACLs.
func (c *accessCase) set(allowed, denied []permission) {
	c.Helper()
	setACLs(c, c.admin.conn, c.name, allowed, denied)
}

// setACLs replaces the ACLs of a user about the resources with the same name. With All, and what is denied, they are about all names.
func setACLs(t testing.TB, admin net.Conn, user string, allowed, denied []permission) {
	t.Helper()
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.SetVersion(3)
	filter := kmsg.NewDeleteACLsRequestFilter()
	filter.ResourceType, filter.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	filter.Principal, filter.Operation, filter.PermissionType = new("User:"+user), kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	remove.Filters = append(remove.Filters, filter)
	if removed := roundTrip(t, admin, remove).(*kmsg.DeleteACLsResponse).Results[0]; removed.ErrorCode != 0 {
		t.Fatalf("remove ACLs: %+v", removed)
	}
	create := kmsg.NewPtrCreateACLsRequest()
	create.SetVersion(3)
	add := func(p permission, kind kmsg.ACLPermissionType) {
		acl := kmsg.NewCreateACLsRequestCreation()
		acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = kmsg.ACLResourceType(p.resource), user, kmsg.ACLResourcePatternTypeLiteral
		acl.Principal, acl.Host, acl.Operation, acl.PermissionType = "User:"+user, "*", kmsg.ACLOperation(p.operation), kind
		if p.operation == access.All || kind == kmsg.ACLPermissionTypeDeny {
			acl.ResourceName = "*"
		}
		switch {
		case p.resource == access.Cluster:
			acl.ResourceName = access.ClusterName
		case p.resource == access.User && acl.ResourceName != "*":
			acl.ResourceName = "User:admin" // what users may do with their own tokens needs no ACL
		}
		create.Creations = append(create.Creations, acl)
	}
	for _, p := range allowed {
		add(p, kmsg.ACLPermissionTypeAllow)
	}
	for _, p := range denied {
		add(p, kmsg.ACLPermissionTypeDeny)
	}
	if len(create.Creations) == 0 {
		return
	}
	for _, result := range roundTrip(t, admin, create).(*kmsg.CreateACLsResponse).Results {
		if result.ErrorCode != 0 {
			t.Fatalf("create ACLs: %s", *result.ErrorMessage)
		}
	}
}

// dial connects with TLS, with the certificate of the administrator or with none.
func (n *securedNode) dial(t testing.TB, asAdmin bool) net.Conn {
	t.Helper()
	config := n.admin.Clone()
	config.ServerName, _, _ = net.SplitHostPort(n.address)
	if !asAdmin {
		config.GetClientCertificate = nil
	}
	conn := tls.Client(dialNode(t, n.address), config)
	if err := conn.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return conn
}

// logIn authenticates a user by password and returns the error code.
func logIn(t testing.TB, conn net.Conn, user, password string) int16 {
	t.Helper()
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.SetVersion(1)
	handshake.Mechanism = access.Plain
	if code := roundTrip(t, conn, handshake).(*kmsg.SASLHandshakeResponse).ErrorCode; code != 0 {
		t.Fatalf("SASL handshake: code %d", code)
	}
	authenticate := kmsg.NewPtrSASLAuthenticateRequest()
	authenticate.SetVersion(2)
	authenticate.SASLAuthBytes = []byte("\x00" + user + "\x00" + password)
	return roundTrip(t, conn, authenticate).(*kmsg.SASLAuthenticateResponse).ErrorCode
}
