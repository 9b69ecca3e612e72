package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/meta"
)

// IncrementalAlterConfigs (key 44), versions 0 and 1.
//
// Behaviour: sets or unsets single configs, and appends to or removes from lists. Each resource succeeds or
// fails on its own. validate_only checks the request and changes nothing.
//
// Versions: 1 is flexible.

func incrementalAlterConfigs(r *request, in *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	wanted := &meta.IncrementalAlterConfigs{ValidateOnly: in.ValidateOnly}
	indexes := make([]int, len(in.Resources)) // in wanted.Resources, or -1
	for i := range in.Resources {
		resource := &in.Resources[i]
		indexes[i] = -1
		if !hasConfigs(resource.ResourceType) {
			continue
		}
		change := meta.ChangeConfigs{Resource: meta.Resource{Type: meta.ResourceType(resource.ResourceType), Name: resource.ResourceName}}
		for _, c := range resource.Configs {
			change.Changes = append(change.Changes, meta.ConfigChange{Name: c.Name, Operation: meta.ConfigOperation(c.Op), Value: c.Value})
		}
		indexes[i] = len(wanted.Resources)
		wanted.Resources = append(wanted.Resources, change)
	}
	result, err := r.broker().Metadata().IncrementalAlterConfigs(r.ctx, wanted)
	for i := range in.Resources {
		response := kmsg.NewIncrementalAlterConfigsResponseResource()
		response.ResourceType, response.ResourceName = in.Resources[i].ResourceType, in.Resources[i].ResourceName
		rejection := alterResult(result, err, indexes[i], response.ResourceType)
		response.ErrorCode, response.ErrorMessage = r.code(rejection), errorMessage(rejection)
		out.Resources = append(out.Resources, response)
	}
	return out
}
