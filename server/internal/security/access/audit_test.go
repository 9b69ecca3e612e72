package access

import (
	"fmt"
	"slices"
	"testing"
)

type auditorFunc func(string)

func (f auditorFunc) Denied(c *Client, via string, o Operation, resource Resource) {
	f(fmt.Sprintf("%s %s %s %s", c.Principal, via, o, resource))
}

func (f auditorFunc) LoginFailed(c *Client, via, user string) {
	f(fmt.Sprintf("%s %s %s", c.Host, via, user))
}

func (f auditorFunc) Changed(c *Client, via string, _ ...Change) {
	f(fmt.Sprintf("%s %s", c.Principal, via))
}

func TestRefusalsAreAudited(t *testing.T) {
	var got []string
	rules := withACLs(t, ACL{Topic, Literal, "t", "User:a", "*", Read, Allow})
	c := &Control{
		Authorizer: &Authorizer{Rules: func() *Rules { return rules }},
		Auditor:    auditorFunc(func(event string) { got = append(got, event) }),
	}
	client := &Client{Principal: "User:a", Host: "h"}
	if !c.Allows(client, "fetch", Read, Resource{Topic, "t"}) || c.Allows(client, "produce", Write, Resource{Topic, "t"}) {
		t.Error("the control decides other than its authorizer")
	}
	if want := []string{`User:a produce Write Topic "t"`}; !slices.Equal(got, want) {
		t.Errorf("recorded %q, wanted %q", got, want)
	}
	c.Auditor = nil
	if c.Allows(client, "produce", Write, Resource{Topic, "t"}) || !(*Control)(nil).Allows(client, "produce", Write, Resource{Topic, "t"}) {
		t.Error("without an auditor, or without access control")
	}
}

// TestAuditTopicNeedsItsOwnACL: who may read all topics may not read the audit log.
func TestAuditTopicNeedsItsOwnACL(t *testing.T) {
	log := Resource{Topic, AuditTopic}
	rules := withACLs(t,
		ACL{Topic, Literal, "*", "User:all", "*", All, Allow},
		ACL{Topic, Prefixed, AuditTopic, "User:prefix", "*", All, Allow},
		ACL{Topic, Literal, AuditTopic, "User:reader", "*", Read, Allow},
		ACL{Topic, Literal, AuditTopic, "User:denied", "*", Read, Allow},
		ACL{Topic, Literal, "*", "User:denied", "*", Read, Deny},
	)
	a := &Authorizer{Rules: func() *Rules { return rules }, SuperUsers: []Principal{"User:admin"}, AllowAnonymous: true}
	for client, want := range map[Client]bool{
		{Principal: "User:admin", Host: "10.0.0.1"}: true, {Principal: "User:reader", Host: "10.0.0.1"}: true,
		{Principal: "User:all", Host: "10.0.0.1"}: false, {Principal: "User:prefix", Host: "10.0.0.1"}: false, {Principal: "User:denied", Host: "10.0.0.1"}: false,
		{Principal: Anonymous, Host: "10.0.0.1"}: false, {Principal: Anonymous, Host: "127.0.0.1"}: true,
	} {
		if got := a.Allows(&client, Read, log); got != want {
			t.Errorf("%v may read it: %v", client, got)
		}
	}
	if !a.Allows(&Client{Principal: "User:all", Host: "10.0.0.1"}, Read, Resource{Topic, "t"}) {
		t.Error("other topics are not affected")
	}
}
