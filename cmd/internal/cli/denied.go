package cli

import (
	"cmp"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/shell"
)

// kafkaPermissions has the operations that a command needs on each type of resource. A denial in
// Kafka's protocol tells only the type.
var kafkaPermissions = map[string]struct{ topic, group, cluster string }{
	"acl allow":            {cluster: "alter"},
	"acl delete":           {cluster: "alter"},
	"acl deny":             {cluster: "alter"},
	"acl list":             {cluster: "describe"},
	"cluster config get":   {cluster: "describe-configs"},
	"cluster config set":   {cluster: "alter-configs"},
	"cluster config unset": {cluster: "alter-configs"},
	"consume":              {topic: "read", group: "read"},
	"group delete":         {group: "delete"},
	"group describe":       {topic: "describe", group: "describe"},
	"group seek":           {topic: "read", group: "read"},
	"produce":              {topic: "write"},
	"quota delete":         {cluster: "alter-configs"},
	"quota list":           {cluster: "describe-configs"},
	"quota set":            {cluster: "alter-configs"},
	"replay":               {topic: "read"},
	"stream append":        {topic: "write"},
	"topic alter":          {topic: "alter alter-configs"},
	"topic create":         {topic: "create"},
	"topic delete":         {topic: "delete"},
	"topic describe":       {topic: "describe describe-configs"},
	"topic export":         {topic: "read describe-configs"},
	"topic import":         {topic: ImportOperations},
	"topic trim":           {topic: "delete read describe-configs"},
	"user delete":          {cluster: "alter"},
	"user list":            {cluster: "describe"},
	"user set":             {cluster: "alter"},
}

// ImportOperations are the permissions that an import needs on its topic.
const ImportOperations = "create read write describe-configs"

// A topicDenial names what is missing, for a command that needs different permissions on two topics.
type topicDenial struct {
	error
	operations, topic string
}

func (d *topicDenial) Unwrap() error { return d.error }

// NeedsOnTopic adds the missing permission to a denial that does not name one yet.
func NeedsOnTopic(err error, operations, topic string) error {
	if _, named := errors.AsType[*topicDenial](err); named || !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return err
	}
	if failures, ok := errors.AsType[command.Failures](err); ok { // They would be reported without their wrapper.
		err = errors.Join(failures...)
	}
	return &topicDenial{err, operations, topic}
}

// explainPermission adds the command that grants a missing permission. It returns nil for other errors.
func explainPermission(cmd *cobra.Command, err error, user string) error {
	var grant string
	if status, ok := errors.AsType[*client.StatusError](err); ok && status.Status == http.StatusForbidden {
		user, grant = parseDenial(status.Detail)
	} else if cmd != nil {
		grant = missingInKafka(cmd, err)
	}
	if grant == "" {
		return nil
	}
	return command.WithHint(err, "an administrator can allow it with 'stela acl allow %s %s'", shell.Argument(cmp.Or(user, "USER")), grant)
}

// httpDenial matches the text of a denial over HTTP, which is all that names the permission.
var httpDenial = regexp.MustCompile(`User:(.+?) may not (\w+) (?:the cluster|(Topic|Group) ("(?:[^"\\]|\\.)*"))`)

// parseDenial returns the arguments of 'stela acl allow', or empty strings if no ACL would help.
func parseDenial(detail string) (user, grant string) {
	match := httpDenial.FindStringSubmatch(detail)
	if match == nil || strings.Contains(detail, "set it again") { // Those dead letters need a new sponsor.
		return "", ""
	}
	operation := strings.ToLower(strings.Replace(match[2], "Configs", "-configs", 1))
	if match[3] == "" {
		return match[1], operation + " --cluster"
	}
	name, _ := strconv.Unquote(match[4]) // The node has quoted it.
	return match[1], operation + " --" + strings.ToLower(match[3]) + " " + shell.Argument(name)
}

// missingInKafka returns the arguments of 'stela acl allow' that follow the user, or "".
func missingInKafka(cmd *cobra.Command, err error) string {
	if denial, ok := errors.AsType[*topicDenial](err); ok {
		return denial.operations + " --topic " + shell.Argument(denial.topic)
	}
	needs := kafkaPermissions[strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")]
	switch onCluster := errors.Is(err, kerr.ClusterAuthorizationFailed); {
	// An idempotent producer needs some topic to write to before it names one.
	case errors.Is(err, kerr.TopicAuthorizationFailed), onCluster && needs.topic == "write":
		return cmp.Or(needs.topic, "OPERATION") + " --topic " + deniedName(cmd, "topic")
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return cmp.Or(needs.group, "OPERATION") + " --group " + deniedName(cmd, "group")
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return "write --transactional-id ID"
	case onCluster:
		return cmp.Or(needs.cluster, "OPERATION") + " --cluster"
	}
	return ""
}

// deniedName returns the only topic or group on the command line, or else TOPIC or GROUP.
func deniedName(cmd *cobra.Command, kind string) string {
	placeholder, usage, args := strings.ToUpper(kind), strings.Fields(cmd.Use), cmd.Flags().Args()
	if slices.Index(usage, placeholder) == 1 && len(args) > 0 || slices.Index(usage, placeholder+"...") == 1 && len(args) == 1 {
		return shell.Argument(args[0])
	}
	if names, _ := cmd.Flags().GetStringSlice(kind); len(names) == 1 { // Both getters fail without such a flag.
		return shell.Argument(names[0])
	}
	name, _ := cmd.Flags().GetString(kind)
	return shell.Argument(cmp.Or(name, placeholder))
}
