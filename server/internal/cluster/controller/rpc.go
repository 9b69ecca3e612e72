package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// A wireRequest is a request on its way to the metadata's leader. One field is set.
type wireRequest struct {
	Create      *meta.CreateTopics            `json:",omitempty"`
	Delete      *meta.DeleteTopics            `json:",omitempty"`
	Grow        *meta.CreatePartitions        `json:",omitempty"`
	Replace     *meta.AlterConfigs            `json:",omitempty"`
	Change      *meta.IncrementalAlterConfigs `json:",omitempty"`
	Register    *meta.RegisterBroker          `json:",omitempty"`
	ProducerIDs *meta.AllocateProducerIDs     `json:",omitempty"`
	Access      *meta.AlterAccess             `json:",omitempty"`
	Registry    *meta.ReplaceRegistry         `json:",omitempty"`
	Tier        *meta.ClaimTier               `json:",omitempty"`
	Queue       *meta.AlterQueue              `json:",omitempty"`
}

func encodeRequest(request meta.Request) ([]byte, error) {
	var wire wireRequest
	switch r := request.(type) {
	case *meta.CreateTopics:
		wire.Create = r
	case *meta.DeleteTopics:
		wire.Delete = r
	case *meta.CreatePartitions:
		wire.Grow = r
	case *meta.AlterConfigs:
		wire.Replace = r
	case *meta.IncrementalAlterConfigs:
		wire.Change = r
	case *meta.RegisterBroker:
		wire.Register = r
	case *meta.AllocateProducerIDs:
		wire.ProducerIDs = r
	case *meta.AlterAccess:
		wire.Access = r
	case *meta.ReplaceRegistry:
		wire.Registry = r
	case *meta.ClaimTier:
		wire.Tier = r
	case *meta.AlterQueue:
		wire.Queue = r
	default:
		panic(fmt.Sprintf("BUG: metadata request %T", request))
	}
	b, err := json.Marshal(wire)
	if err != nil {
		return nil, fmt.Errorf("metadata request: %w: %w", err, apierr.ErrInvalidRequest)
	}
	if len(b) > rpc.MaxBytes {
		return nil, fmt.Errorf("metadata request of %d bytes, at most %d are allowed: %w", len(b), rpc.MaxBytes, apierr.ErrInvalidRequest)
	}
	return b, nil
}

func decodeRequest(b []byte) (meta.Request, error) {
	var wire wireRequest
	if err := json.Unmarshal(b, &wire); err != nil {
		return nil, fmt.Errorf("metadata request: %w: %w", err, apierr.ErrInvalidRequest)
	}
	switch {
	case wire.Create != nil:
		return wire.Create, nil
	case wire.Delete != nil:
		return wire.Delete, nil
	case wire.Grow != nil:
		return wire.Grow, nil
	case wire.Replace != nil:
		return wire.Replace, nil
	case wire.Change != nil:
		return wire.Change, nil
	case wire.Register != nil:
		return wire.Register, nil
	case wire.ProducerIDs != nil:
		return wire.ProducerIDs, nil
	case wire.Access != nil:
		return wire.Access, nil
	case wire.Registry != nil:
		return wire.Registry, nil
	case wire.Tier != nil:
		return wire.Tier, nil
	case wire.Queue != nil:
		return wire.Queue, nil
	}
	return nil, fmt.Errorf("metadata request of unknown kind: %w", apierr.ErrInvalidRequest)
}

// A wireResponse is what the metadata's leader says to another node.
type wireResponse struct {
	Version uint64
	Err     *wireError            `json:",omitempty"`
	Items   []wireResult          `json:",omitempty"` // topics or resources of the request in its order
	IDs     *meta.ProducerIDBlock `json:",omitempty"`
}

// A wireResult is what came of one topic or resource.
type wireResult struct {
	Name              string            `json:",omitempty"`
	Type              meta.ResourceType `json:",omitempty"`
	ID                *record.TopicID   `json:",omitempty"`
	Partitions        int32             `json:",omitempty"`
	ReplicationFactor int16             `json:",omitempty"`
	Set               map[string]string `json:",omitempty"`
	Err               *wireError        `json:",omitempty"`
	Unchanged         bool              `json:",omitempty"`
}

// A wireError is an error by its sentinel's place in wireSentinels, from 1, and its text.
type wireError struct {
	Code int
	Text string `json:",omitempty"`
}

// wireSentinels returns the errors that are told apart on the other side. New ones go to the end.
func wireSentinels() []error {
	return append([]error{apierr.ErrNotController, apierr.ErrTimedOut, apierr.ErrShuttingDown, apierr.ErrInvalidRequest}, meta.Sentinels()...)
}

func toWireError(err error) *wireError {
	if err == nil {
		return nil
	}
	for i, sentinel := range wireSentinels() {
		if errors.Is(err, sentinel) {
			return &wireError{Code: i + 1, Text: err.Error()}
		}
	}
	return &wireError{Text: err.Error()}
}

func (w *wireError) error() error {
	if w == nil {
		return nil
	}
	sentinels := wireSentinels()
	if w.Code < 1 || w.Code > len(sentinels) {
		return errors.New(w.Text)
	}
	sentinel := sentinels[w.Code-1]
	if w.Text == "" {
		return sentinel
	}
	return &apierr.RemoteError{Text: w.Text, Sentinel: sentinel}
}

func encodeResponse(answer outcome) ([]byte, error) {
	wire := wireResponse{Version: answer.version, Err: toWireError(answer.err)}
	switch r := answer.response.(type) {
	case *meta.CreateTopicsResult:
		for i := range r.Topics {
			t := &r.Topics[i]
			wire.Items = append(wire.Items, wireResult{
				Name: t.Name, ID: &t.ID, Partitions: t.Partitions, ReplicationFactor: t.ReplicationFactor, Set: t.Set, Err: toWireError(t.Err),
			})
		}
	case *meta.DeleteTopicsResult:
		for i := range r.Topics {
			t := &r.Topics[i]
			wire.Items = append(wire.Items, wireResult{Name: t.Name, ID: &t.ID, Err: toWireError(t.Err)})
		}
	case *meta.CreatePartitionsResult:
		for i := range r.Topics {
			wire.Items = append(wire.Items, wireResult{Name: r.Topics[i].Name, Err: toWireError(r.Topics[i].Err)})
		}
	case *meta.AlterConfigsResult:
		for i := range r.Resources {
			item := &r.Resources[i]
			wire.Items = append(wire.Items, wireResult{Name: item.Resource.Name, Type: item.Resource.Type, Err: toWireError(item.Err), Unchanged: item.Unchanged})
		}
	case *meta.ProducerIDBlock:
		wire.IDs = r
	}
	b, err := json.Marshal(wire)
	if err == nil && len(b) > rpc.MaxBytes {
		// Thousands of topics in one request: that it was done is worth more than the details.
		for i := range wire.Items {
			wire.Items[i].Set = nil
			if wire.Items[i].Err != nil {
				wire.Items[i].Err.Text = ""
			}
		}
		b, err = json.Marshal(wire)
	}
	if err != nil {
		return nil, fmt.Errorf("metadata answer: %w", err)
	}
	return b, nil
}

// decodeResponse reads the answer to a request.
func decodeResponse(request meta.Request, b []byte) outcome {
	var wire wireResponse
	if err := json.Unmarshal(b, &wire); err != nil {
		return outcome{err: fmt.Errorf("metadata answer: %w: %w", err, apierr.ErrTimedOut)}
	}
	answer := outcome{version: wire.Version, err: wire.Err.error()}
	if answer.err != nil {
		return answer
	}
	switch request.(type) {
	case *meta.CreateTopics:
		r := &meta.CreateTopicsResult{}
		for i := range wire.Items {
			item := &wire.Items[i]
			r.Topics = append(r.Topics, meta.CreateTopicResult{
				Name: item.Name, ID: item.id(), Partitions: item.Partitions, ReplicationFactor: item.ReplicationFactor,
				Set: item.Set, Err: item.Err.error(),
			})
		}
		answer.response = r
	case *meta.DeleteTopics:
		r := &meta.DeleteTopicsResult{}
		for i := range wire.Items {
			item := &wire.Items[i]
			r.Topics = append(r.Topics, meta.DeleteTopicResult{Name: item.Name, ID: item.id(), Err: item.Err.error()})
		}
		answer.response = r
	case *meta.CreatePartitions:
		r := &meta.CreatePartitionsResult{}
		for i := range wire.Items {
			r.Topics = append(r.Topics, meta.AddPartitionsResult{Name: wire.Items[i].Name, Err: wire.Items[i].Err.error()})
		}
		answer.response = r
	case *meta.AlterConfigs, *meta.IncrementalAlterConfigs:
		r := &meta.AlterConfigsResult{}
		for i := range wire.Items {
			item := &wire.Items[i]
			r.Resources = append(r.Resources, meta.AlterConfigsResourceResult{
				Resource: meta.Resource{Type: item.Type, Name: item.Name}, Err: item.Err.error(), Unchanged: item.Unchanged,
			})
		}
		answer.response = r
	case *meta.AllocateProducerIDs:
		if wire.IDs != nil {
			answer.response = wire.IDs
		}
	}
	return answer
}

func (w *wireResult) id() record.TopicID {
	if w.ID == nil {
		return record.TopicID{}
	}
	return *w.ID
}

// handleRequest answers another node's request when this one leads the metadata.
func (c *Controller) handleRequest(ctx context.Context, _ int32, b []byte) ([]byte, error) {
	request, err := decodeRequest(b)
	if err != nil {
		return encodeResponse(outcome{err: err})
	}
	if !c.group.Leader().Local {
		return encodeResponse(outcome{err: apierr.ErrNotController})
	}
	return encodeResponse(c.submitLocal(ctx, request))
}

// forward brings a request to the node that leads the metadata.
func (c *Controller) forward(ctx context.Context, node int32, request meta.Request) outcome {
	if !c.View().IsAtFloor() {
		return outcome{err: errBelowFloor}
	}
	b, err := encodeRequest(request)
	if err != nil {
		return outcome{err: err}
	}
	response, err := rpc.Send(ctx, c.config.Replication, node, kinds.CallMetadataRequest, b)
	switch {
	case err == nil:
		return decodeResponse(request, response)
	case errors.Is(err, apierr.ErrTimedOut):
		return outcome{err: err}
	default:
		return outcome{err: fmt.Errorf("node %d cannot be reached: %w", node, apierr.ErrNotController)}
	}
}
