package kafka

import (
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListConfigResources (key 74), versions 0 and 1.
//
// Behaviour: lists what can have configs: topics, brokers, and the groups that have any. There are no broker
// loggers or client metrics, so nothing is listed of them.
//
// Versions: 0 asks for client metrics only; 1 names the types, none of which means all.

func listConfigResources(r *request, in *kmsg.ListConfigResourcesRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	out.ConfigResources = []kmsg.ListConfigResourcesResponseConfigResource{}
	if in.Version == 0 {
		return out
	}
	var topics, brokers, groups bool
	for _, kind := range in.ResourceTypes {
		switch kmsg.ConfigResourceType(kind) {
		case kmsg.ConfigResourceTypeTopic:
			topics = true
		case kmsg.ConfigResourceTypeBroker:
			brokers = true
		case kmsg.ConfigResourceTypeGroupConfig:
			groups = true
		case kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics:
		default:
			out.ErrorCode = r.code(fmt.Errorf("type %d: %w", kind, errListedType))
			return out
		}
	}
	all := len(in.ResourceTypes) == 0
	add := func(kind kmsg.ConfigResourceType, name string) bool {
		resource := kmsg.NewListConfigResourcesResponseConfigResource()
		resource.Type, resource.Name = int8(kind), name
		out.ConfigResources = append(out.ConfigResources, resource)
		return r.reserveResponse(len(name))
	}
	if brokers || all {
		for _, e := range r.connection.reachableEndpoints(r.broker().Replicas(r.ctx)) {
			add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(e.node)))
		}
	}
	for g := range r.broker().View().Groups() {
		if (groups || all) && len(g.Configs) > 0 && !add(kmsg.ConfigResourceTypeGroupConfig, g.Name) {
			return nil
		}
	}
	if topics || all {
		for topic := range r.broker().View().Topics() {
			if !add(kmsg.ConfigResourceTypeTopic, topic.Name) {
				return nil
			}
		}
	}
	return out
}
