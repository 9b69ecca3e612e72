package controller

import (
	"context"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// CreateTopics asks the active controller. When it returns, this node knows the topics.
func (c *Controller) CreateTopics(ctx context.Context, request *meta.CreateTopics) (*meta.CreateTopicsResult, error) {
	wait, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	for i := range request.Topics {
		c.awaitSettingSupport(wait, request.Topics[i].Configs)
		if meta.IsShopTopic(request.Topics[i].Name) { // Its defaults depend on the level.
			c.awaitSupport(wait, meta.FeatureLevels)
		}
	}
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
	wait, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	request.Conversions = map[string]meta.ConversionCheck{}
	for i := range request.Resources {
		c.awaitResourceSupport(wait, request.Resources[i].Resource)
		resource := &request.Resources[i]
		c.awaitSettingSupport(wait, resource.Configs)
		for _, setting := range resource.Configs {
			if err := c.checkBrokerSetting(resource.Resource, setting); err != nil {
				return nil, err
			}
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
	wait, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	request.Conversions = map[string]meta.ConversionCheck{}
	for i := range request.Resources {
		c.awaitResourceSupport(wait, request.Resources[i].Resource)
		for _, change := range request.Resources[i].Changes {
			setting := meta.Setting{Name: change.Name, Value: change.Value}
			c.awaitSettingSupport(wait, []meta.Setting{setting})
			if err := c.checkBrokerSetting(request.Resources[i].Resource, setting); err != nil && change.Operation != meta.ConfigDelete {
				return nil, err
			}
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
	c.AwaitFeature(ctx, meta.AccessControl) // Without it, the active controller rejects the request.
	_, err := c.Submit(ctx, &meta.AlterAccess{Rows: changed})
	return err
}

// awaitResourceSupport waits for the feature that the configs of a resource need.
func (c *Controller) awaitResourceSupport(ctx context.Context, r meta.Resource) {
	if r.Type == meta.ResourceGroup {
		c.awaitSupport(ctx, meta.Queues)
	}
}

// awaitSettingSupport waits for the features that settings need.
func (c *Controller) awaitSettingSupport(ctx context.Context, settings []meta.Setting) {
	for _, s := range settings {
		c.awaitSupport(ctx, meta.RequiredFeature(s.Name, s.Value))
	}
}

// checkBrokerSetting rejects a broker config that has to wait for a feature. An active controller of an earlier
// release would store it as a custom config, and report success.
func (c *Controller) checkBrokerSetting(r meta.Resource, s meta.Setting) error {
	if r.Type != meta.ResourceBroker || s.Value == nil {
		return nil
	}
	return c.View().CheckSupported(s.Name, *s.Value)
}

// AwaitFeature gives a new cluster the moment that it needs to agree on its feature level, and
// reports whether the cluster has the feature.
func (c *Controller) AwaitFeature(ctx context.Context, feature meta.Feature) bool {
	wait, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	c.awaitSupport(wait, feature)
	return c.View().Supports(feature)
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

// awaitSupport waits for a feature that a new cluster does not have yet: its nodes agree on a level within milliseconds. While
// nodes with a lower level run, ctx ends the wait, and the active controller refuses what needs the feature.
func (c *Controller) awaitSupport(ctx context.Context, feature meta.Feature) {
	for {
		changed := c.watch()
		if c.View().Supports(feature) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-c.ctx.Done():
			return
		}
	}
}
