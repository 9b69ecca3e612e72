package kafka

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// AlterConfigs (key 33), versions 0 to 2.
//
// Behaviour: replaces all configs that are set for a topic, a group, a broker, or (with an empty broker name) the
// cluster. Each resource succeeds or fails on its own. validate_only checks the request and changes nothing.
//
// Versions: 2 is flexible.

func alterConfigs(r *request, in *kmsg.AlterConfigsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AlterConfigsResponse)
	wanted := &meta.AlterConfigs{ValidateOnly: in.ValidateOnly, Sponsors: map[string]*meta.Sponsorship{}}
	denied := make([]error, len(in.Resources))
	indexes := make([]int, len(in.Resources)) // in wanted.Resources, or -1
	for i := range in.Resources {
		resource := &in.Resources[i]
		indexes[i] = -1
		if !hasConfigs(resource.ResourceType) {
			continue
		}
		replace := meta.ReplaceConfigs{Resource: meta.Resource{Type: meta.ResourceType(resource.ResourceType), Name: resource.ResourceName}}
		values := map[string]*string{}
		if replace.Resource.Type == meta.ResourceGroup {
			for name := range r.broker().View().Group(resource.ResourceName).Configs {
				values[name] = nil // The request removes what it leaves out.
			}
		}
		for _, c := range resource.Configs {
			values[c.Name] = c.Value
			replace.Configs = append(replace.Configs, meta.Setting{Name: c.Name, Value: c.Value})
		}
		if denied[i] = r.checkGroupConfigs(replace.Resource, values, wanted.Sponsors); denied[i] != nil {
			continue
		}
		indexes[i] = len(wanted.Resources)
		wanted.Resources = append(wanted.Resources, replace)
	}
	result, err := r.broker().Metadata().AlterConfigs(r.ctx, wanted)
	r.noteUnchangedConfigs(result, err)
	for i := range in.Resources {
		response := kmsg.NewAlterConfigsResponseResource()
		response.ResourceType, response.ResourceName = in.Resources[i].ResourceType, in.Resources[i].ResourceName
		rejection := cmp.Or(denied[i], alterResult(result, err, indexes[i], response.ResourceType))
		response.ErrorCode, response.ErrorMessage = r.code(rejection), errorMessage(rejection)
		out.Resources = append(out.Resources, response)
	}
	return out
}

// hasConfigs reports whether configs of resources of that type can be altered here.
func hasConfigs(kind kmsg.ConfigResourceType) bool {
	return kind == kmsg.ConfigResourceTypeTopic || kind == kmsg.ConfigResourceTypeBroker || kind == kmsg.ConfigResourceTypeGroupConfig
}

// alterResult returns the error for a resource. index is its place in the result, or -1 when its type has no
// configs here.
func alterResult(result *meta.AlterConfigsResult, err error, index int, kind kmsg.ConfigResourceType) error {
	switch {
	case index < 0:
		return fmt.Errorf("%s: %w", kind, errResourceType)
	case err != nil:
		return err
	}
	return result.Resources[index].Err
}
