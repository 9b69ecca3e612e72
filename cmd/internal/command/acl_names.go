package command

import (
	"regexp"
	"strings"
)

// The server stores an ACL with any name, as Kafka does. The commands reject names that can never
// match, because such a deny rule protects nothing.

// principalList matches the start of a second principal. Semicolons separate them in super.users.
var principalList = regexp.MustCompile(`[,; ]User:`)

// CheckPrincipal returns an error for a principal that no client can have.
func CheckPrincipal(principal string) error {
	kind, name, typed := strings.Cut(principal, ":")
	switch {
	case !typed || kind != "User" && !strings.EqualFold(kind, "User"):
		return Usagef("%q is not a principal of type User; for a user of that name, write User:%[1]s", principal)
	case kind != "User":
		return Usagef("%q matches no user, because the type is case-sensitive; write User:%s", principal, name)
	case name == "" || name != strings.TrimSpace(name):
		return Usagef("the user name in %q is empty or has spaces around it", principal)
	case principalList.MatchString(name):
		return Usagef("%q is a list; name one user at a time", principal)
	}
	return nil
}

// topicName allows slashes, because the ACLs of topics also cover subjects, and that of a Protobuf import is its path.
var topicName = regexp.MustCompile(`^[a-zA-Z0-9._/-]+$`)

// CheckACLTopic returns an error for a name or prefix that matches no possible topic.
func CheckACLTopic(name string, isPrefix bool) error {
	if topicName.MatchString(name) || name == "*" && !isPrefix {
		return nil
	}
	return Usagef("no topic can have the name %q; use letters, digits, '.', '_' and '-', and one --topic for each name or prefix", name)
}
