package command

import (
	"errors"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
)

// httpInsteadOfKafka is how franz-go reports a response that begins with "HTTP". The error has no type.
var httpInsteadOfKafka = regexp.MustCompile(`invalid large response size .* 'HTTP' in ascii.*\?`)

// explainPort rewords the error of a request that has reached a port of the other protocol. A node responds to
// that at once on both ports. It returns other errors unchanged.
func explainPort(cmd *cobra.Command, err error) error {
	belongs := func(flag string) string {
		if cmd == nil || cmd.Flag(flag) == nil {
			return ""
		}
		return ", and give this one to --" + flag
	}
	if status, ok := errors.AsType[*client.StatusError](err); ok && status.Kind == "kafka-port" {
		text := strings.Replace(err.Error(), status.Error(), "this is a Kafka port", 1)
		return WithHint(errors.New(text), "use the HTTP port, by default 9644%s", belongs("brokers"))
	}
	if httpInsteadOfKafka.MatchString(err.Error()) {
		text := httpInsteadOfKafka.ReplaceAllString(err.Error(), "this is an HTTP port")
		return WithHint(errors.New(text), "use the Kafka port, by default 9092%s", belongs("http"))
	}
	return err
}
