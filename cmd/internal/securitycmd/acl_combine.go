package securitycmd

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server"
)

// combineACLs returns a copy of acl for each resource, operation and host. It leaves out combinations
// that no request could match, such as write on a group, but fails if an argument would then be unused.
func combineACLs(acl command.ACL, resources []command.ACLResource, operations []kmsg.ACLOperation, hosts []string) ([]command.ACL, error) {
	var all []command.ACL
	for _, acl.ACLResource = range resources {
		for _, acl.Operation = range operations {
			for _, acl.Host = range hosts {
				all = append(all, acl)
			}
		}
	}
	valid := slices.DeleteFunc(slices.Clone(all), func(a command.ACL) bool { return server.CheckACL(a.Creation()) != nil })
	used := map[any]bool{}
	for _, a := range valid {
		used[a.ACLResource], used[a.Operation], used[a.Host] = true, true, true
	}
	for _, a := range all {
		if !used[a.ACLResource] || !used[a.Operation] || !used[a.Host] {
			return nil, command.WithHint(aclError(a, server.CheckACL(a.Creation())), "no ACL was created")
		}
	}
	return valid, nil
}

func aclError(a command.ACL, err error) error {
	return fmt.Errorf("ACL of %s for %s %s: %w", a.Operation, a.Kind, a.Name, withCode(err))
}
