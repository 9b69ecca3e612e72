package scripts

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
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

// alterGroupConfigs changes the configs of a group, for which kadm has no method.
func (c *call) alterGroupConfigs(ctx context.Context, group string, changes []kadm.AlterConfig) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, change := range changes {
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: change.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: change.Value}
		if change.Op == kadm.DeleteConfig {
			config.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, config)
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	response, err := request.RequestWith(ctx, c.kafka)
	if err != nil {
		return err
	}
	for _, altered := range response.Resources {
		err = cmp.Or(err, withMessage(kerr.ErrorForCode(altered.ErrorCode), textOrEmpty(altered.ErrorMessage)))
	}
	return err
}
