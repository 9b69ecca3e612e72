package controller

import (
	"context"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// CreateTopics asks the active controller. When it returns, this node knows the topics.
func (c *Controller) CreateTopics(ctx context.Context, request *meta.CreateTopics) (*meta.CreateTopicsResult, error) {
	before := c.View()
	result, err := submitAs[meta.CreateTopicsResult](ctx, c, request)
	if err != nil {
		return nil, err
	}
	view := c.View()
	for i := range result.Topics {
		if t := &result.Topics[i]; t.Err == nil {
			t.Configs = view.DescribeConfigs(t.Set)
			c.warnNoEffect(meta.Resource{Type: meta.ResourceTopic, Name: t.Name}, before)
		}
	}
	return result, nil
}

// DeleteTopics asks the active controller. When it returns, this node knows that the topics are gone.
func (c *Controller) DeleteTopics(ctx context.Context, request *meta.DeleteTopics) (*meta.DeleteTopicsResult, error) {
	return submitAs[meta.DeleteTopicsResult](ctx, c, request)
}

// CreatePartitions asks the active controller. When it returns, this node knows the partitions.
func (c *Controller) CreatePartitions(ctx context.Context, request *meta.CreatePartitions) (*meta.CreatePartitionsResult, error) {
	return submitAs[meta.CreatePartitionsResult](ctx, c, request)
}

// AlterConfigs asks the active controller. When it returns, this node knows the configs.
func (c *Controller) AlterConfigs(ctx context.Context, request *meta.AlterConfigs) (*meta.AlterConfigsResult, error) {
	request.Conversions = map[string]meta.ConversionCheck{}
	for i := range request.Resources {
		resource := &request.Resources[i]
		for _, setting := range resource.Configs {
			if err := c.checkConversion(ctx, resource.Resource, setting, request.Conversions); err != nil {
				return nil, err
			}
		}
	}
	defer c.startConversions(ctx, request.Conversions)
	return c.alterConfigs(ctx, request, request.ValidateOnly)
}

// IncrementalAlterConfigs asks the active controller. When it returns, this node knows the configs.
func (c *Controller) IncrementalAlterConfigs(ctx context.Context, request *meta.IncrementalAlterConfigs) (*meta.AlterConfigsResult, error) {
	request.Conversions = map[string]meta.ConversionCheck{}
	for i := range request.Resources {
		for _, change := range request.Resources[i].Changes {
			setting := meta.Setting{Name: change.Name, Value: change.Value}
			if err := c.checkConversion(ctx, request.Resources[i].Resource, setting, request.Conversions); err != nil {
				return nil, err
			}
		}
	}
	defer c.startConversions(ctx, request.Conversions)
	return c.alterConfigs(ctx, request, request.ValidateOnly)
}

// AlterAccess changes users and ACLs. When it returns, this node knows them.
func (c *Controller) AlterAccess(ctx context.Context, changed ...access.Row) error {
	_, err := c.Submit(ctx, &meta.AlterAccess{Rows: changed})
	return err
}

// alterConfigs submits a request that alters configs, and logs the resulting configs without effect.
func (c *Controller) alterConfigs(ctx context.Context, request meta.Request, validateOnly bool) (*meta.AlterConfigsResult, error) {
	before := c.View()
	result, err := submitAs[meta.AlterConfigsResult](ctx, c, request)
	if err != nil || validateOnly {
		return result, err
	}
	for _, r := range result.Resources {
		c.warnNoEffect(r.Resource, before)
	}
	return result, nil
}

// warnNoEffect logs the configs of a resource that have no effect and had no such value in an
// earlier view. Kafka's responses have no field for a warning.
func (c *Controller) warnNoEffect(resource meta.Resource, before *meta.View) {
	known := before.ConfigsWithoutEffect(resource)
	for name, reason := range c.View().ConfigsWithoutEffect(resource) {
		if known[name] == "" {
			c.config.Logger.Warn("a config was accepted, but has no effect", "resource", resource.Name, "config", name, "reason", reason)
		}
	}
}
