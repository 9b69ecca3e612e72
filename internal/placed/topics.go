// Package placed fills closed topics with records that keep their offsets. Links, imports and topic
// restores share it.
//
// A topic that is created with SourceConfig is closed. Each batch for it names the end that it expects
// its partition to have, and the leader rejects any other. The end is therefore the only progress to
// remember, and neither a retry nor a second writer stores a record twice.
package placed

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

const (
	// SourceConfig closes the topic that is created with it, and names what the topic is a copy of.
	SourceConfig = "copy.source"
	// OriginConfig is a note that stays when the topic is opened. The nodes do not interpret it.
	OriginConfig = "copy.origin"
)

var (
	// ErrMoved means that the partition has another end than expected. Continue from Partition.End.
	ErrMoved = errors.New("another writer has moved the partition's end")
	// ErrOpen means that the topic will never accept placed batches again.
	ErrOpen = errors.New("the topic has been opened")
	// ErrGone means that the topic was deleted, and perhaps created again.
	ErrGone = errors.New("the topic has been deleted")
)

// Supported reports whether a cluster can have closed topics.
func Supported(ctx context.Context, kafka *kgo.Client) (bool, error) {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "stela", "1"
	response, err := request.RequestWith(ctx, kafka)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(response.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == record.PlacementFeature
	}), kerr.ErrorForCode(response.ErrorCode)
}

// Open lets producers write to topics, and ends their copying for good. Repeating it changes nothing.
func Open(ctx context.Context, kafka *kgo.Client, topics ...string) error {
	origins := map[string]string{}
	for _, topic := range topics {
		origins[topic] = ""
	}
	return OpenWithOrigins(ctx, kafka, origins)
}

// OpenWithOrigins is Open for the keys of a map. In the same step, each value that is not empty becomes
// its topic's OriginConfig.
func OpenWithOrigins(ctx context.Context, kafka *kgo.Client, origins map[string]string) error {
	if len(origins) == 0 {
		return nil
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for topic, origin := range origins {
		changes := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: SourceConfig, Op: kmsg.IncrementalAlterConfigOpDelete}}
		if origin != "" {
			changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: OriginConfig, Value: &origin})
		}
		request.Resources = append(request.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: changes,
		})
	}
	response, err := request.RequestWith(ctx, kafka)
	if err != nil {
		return fmt.Errorf("open topics: %w", err)
	}
	for _, r := range response.Resources {
		if r.ErrorCode != 0 {
			err = errors.Join(err, fmt.Errorf("open topic %s: %w", r.ResourceName, responseError(r.ErrorCode, r.ErrorMessage)))
		}
	}
	return err
}

// A rejection has the node's own words for an error code.
type rejection struct {
	code    error
	message string
}

func (r rejection) Error() string { return r.message }

func (r rejection) Unwrap() error { return r.code }

func responseError(code int16, message *string) error {
	if code == 0 || message == nil {
		return kerr.ErrorForCode(code)
	}
	return rejection{kerr.ErrorForCode(code), *message}
}
