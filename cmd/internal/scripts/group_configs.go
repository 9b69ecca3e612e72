package scripts

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

// configurableGroups returns the groups that exist, and those that only have configs so far.
func (c *call) configurableGroups(ctx context.Context, adm *kadm.Client) ([]string, error) {
	listed, err := command.ListGroups(ctx, adm)
	if err != nil {
		return nil, err
	}
	request := kmsg.NewPtrListConfigResourcesRequest()
	request.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}
	response, err := request.RequestWith(ctx, c.kafka)
	if err != nil {
		return nil, fmt.Errorf("list the groups with configs: %w", err)
	}
	// The response has no names for a user who may not describe the cluster's configs.
	names := listed.Groups()
	for _, resource := range response.ConfigResources {
		names = append(names, resource.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
