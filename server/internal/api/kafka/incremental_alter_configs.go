package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// IncrementalAlterConfigs (key 44), versions 0 and 1.
//
// Behaviour: sets or unsets single configs, and appends to or removes from lists. Each resource succeeds or
// fails on its own. validate_only checks the request and changes nothing. A topic may have the tagged field
// record.PlacementTag with its id, which keeps the change from a later topic with the same name.
//
// Versions: 1 is flexible.

func incrementalAlterConfigs(r *request, in *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	wanted := &meta.IncrementalAlterConfigs{ValidateOnly: in.ValidateOnly, Sponsors: map[string]*meta.Sponsorship{}, TopicIDs: map[string]record.TopicID{}}
	denied := make([]error, len(in.Resources))
	indexes := make([]int, len(in.Resources)) // in wanted.Resources, or -1
	for i := range in.Resources {
		resource := &in.Resources[i]
		indexes[i] = -1
		if !hasConfigs(resource.ResourceType) {
			continue
		}
		change := meta.ChangeConfigs{Resource: meta.Resource{Type: meta.ResourceType(resource.ResourceType), Name: resource.ResourceName}}
		values := map[string]*string{}
		for _, c := range resource.Configs {
			if values[c.Name] = c.Value; c.Op == kmsg.IncrementalAlterConfigOpDelete {
				values[c.Name] = nil
			}
			change.Changes = append(change.Changes, meta.ConfigChange{Name: c.Name, Operation: meta.ConfigOperation(c.Op), Value: c.Value})
		}
		if denied[i] = r.checkGroupConfigs(change.Resource, values, wanted.Sponsors); denied[i] != nil {
			continue
		}
		if id, given := expectedTopicID(resource); given {
			wanted.TopicIDs[resource.ResourceName] = id
		}
		indexes[i] = len(wanted.Resources)
		wanted.Resources = append(wanted.Resources, change)
	}
	result, err := r.broker().Metadata().IncrementalAlterConfigs(r.ctx, wanted)
	r.noteUnchangedConfigs(result, err)
	for i := range in.Resources {
		response := kmsg.NewIncrementalAlterConfigsResponseResource()
		response.ResourceType, response.ResourceName = in.Resources[i].ResourceType, in.Resources[i].ResourceName
		rejection := cmp.Or(denied[i], alterResult(result, err, indexes[i], response.ResourceType))
		response.ErrorCode, response.ErrorMessage = r.code(rejection), errorMessage(rejection)
		out.Resources = append(out.Resources, response)
	}
	return out
}

// expectedTopicID returns the id that a change names. One of the wrong size is zero, which no topic has.
func expectedTopicID(resource *kmsg.IncrementalAlterConfigsRequestResource) (id record.TopicID, given bool) {
	value, given := placementTag(&resource.UnknownTags)
	if len(value) == len(id) {
		id = record.TopicID(value)
	}
	return id, given && resource.ResourceType == kmsg.ConfigResourceTypeTopic
}

func placementTag(tags *kmsg.Tags) (value []byte, given bool) {
	return taggedField(tags, record.PlacementTag)
}

func taggedField(tags *kmsg.Tags, wanted uint32) (value []byte, given bool) {
	tags.Each(func(tag uint32, v []byte) {
		if tag == wanted {
			value, given = v, true
		}
	})
	return value, given
}
