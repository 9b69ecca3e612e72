package scripts

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

var apiVersionsScript = script{
	name: "kafka-broker-api-versions", summary: "print which requests brokers answer", options: connectionOptions, run: runAPIVersions,
}

func runAPIVersions(ctx context.Context, c *call) error {
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	brokers, err := adm.ListBrokers(ctx)
	if err != nil {
		return fmt.Errorf("list brokers: %w", err)
	}
	versions, err := adm.ApiVersions(ctx)
	if err != nil && len(versions) == 0 {
		return fmt.Errorf("ask for API versions: %w", err)
	}
	for _, b := range brokers {
		rack := "null"
		if b.Rack != nil {
			rack = *b.Rack
		}
		fmt.Fprintf(c.out, "%s (id: %d rack: %s isFenced: false) -> ", command.BrokerAddress(b.Host, b.Port), b.NodeID, rack)
		found := versions[b.NodeID]
		if found.Err != nil {
			fmt.Fprintf(c.out, "ERROR: %v\n", found.Err)
			continue
		}
		var lines []string
		found.EachKeySorted(func(key, least, most int16) {
			text := fmt.Sprintf("%s(%d): %d to %d [usable: %d]", kmsg.NameForKey(key), key, least, most, most)
			if least == most {
				text = fmt.Sprintf("%s(%d): %d [usable: %d]", kmsg.NameForKey(key), key, most, most)
			}
			lines = append(lines, text)
		})
		fmt.Fprintf(c.out, "(\n\t%s\n)\n", strings.Join(lines, ",\n\t"))
	}
	return err
}
