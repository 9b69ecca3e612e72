package scripts

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

const automaticFeatures = "features are turned on as soon as all nodes have them, and stay on; describe lists them"

var featuresScript = script{
	name: "kafka-features", summary: "print the versions of the cluster's features",
	options: slices.Concat(connectionOptions, []option{
		{name: "describe", isWord: true, help: "list them"},
		{name: "node-id", value: "ID", help: "ask this broker"},
		{name: "upgrade", isWord: true, refusal: automaticFeatures},
		{name: "downgrade", isWord: true, refusal: automaticFeatures},
		{name: "disable", isWord: true, refusal: automaticFeatures},
	}),
	run: runFeatures,
}

func runFeatures(ctx context.Context, c *call) error {
	if !c.has("describe") {
		return command.Usagef("describe is missing")
	}
	node, err := c.number("node-id", 0)
	if err != nil {
		return err
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	versions, err := adm.ApiVersions(ctx)
	for _, broker := range versions.Sorted() {
		if c.has("node-id") && int64(broker.NodeID) != node {
			continue
		}
		if err = broker.Err; err == nil {
			c.printFeatures(broker.Raw())
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("ask for features: %w", err)
	}
	return command.WithHint(fmt.Errorf("broker %d is unknown or down", node), "leave out --node-id")
}

func (c *call) printFeatures(versions *kmsg.ApiVersionsResponse) {
	levels := map[string]int16{}
	for _, f := range versions.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	slices.SortFunc(versions.SupportedFeatures, func(a, b kmsg.ApiVersionsResponseSupportedFeature) int { return cmp.Compare(a.Name, b.Name) })
	for _, f := range versions.SupportedFeatures {
		fmt.Fprintf(c.out, "Feature: %-40s  SupportedMinVersion: %-15d  SupportedMaxVersion: %-15d  FinalizedVersionLevel: %-15d  Epoch: %d\n",
			f.Name, f.MinVersion, f.MaxVersion, levels[f.Name], versions.FinalizedFeaturesEpoch)
	}
}
