package client

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/url"
	"strconv"
)

// A StreamInfo is the key of a stream and its newest version.
type StreamInfo struct {
	Key     string
	Version int64
}

// ListRequest says which streams to list. The zero value lists the first 100.
type ListRequest struct {
	// Prefix omits the streams whose keys do not start with it.
	Prefix string
	// After is the cursor that the previous page returned; "" starts at the first stream.
	After string
	// Limit bounds the streams of the page, 1 to 10000. Default 100.
	Limit int
}

// ListStreams returns one page of the streams of a topic, and the cursor of the next page or "" if
// there is none. The order is stable but not alphabetical. The cursor is valid on every node until
// the topic is deleted.
func (c *Client) ListStreams(ctx context.Context, topic string, request ListRequest) (page []StreamInfo, next string, err error) {
	query := url.Values{"prefix": {request.Prefix}, "after": {request.After}}
	if request.Limit != 0 {
		query.Set("limit", strconv.Itoa(request.Limit))
	}
	var got httpResponse
	err = c.onCapableNode(ctx, 0, func(address string, _ func()) (err error) {
		got, err = c.getEvents(ctx, address, "/v1/topics/"+url.PathEscape(topic)+"/streams?"+query.Encode())
		return err
	})
	var body struct {
		Streams []struct {
			Key     string `json:"key"`
			Binary  []byte `json:"keyBase64"`
			Version int64  `json:"version"`
		} `json:"streams"`
		Next string `json:"next"`
	}
	if err == nil {
		err = json.Unmarshal(got.body, &body)
	}
	if err != nil {
		return nil, "", fmt.Errorf("list the streams of %s: %w", topic, err)
	}
	for _, stream := range body.Streams {
		if stream.Binary != nil {
			stream.Key = string(stream.Binary)
		}
		page = append(page, StreamInfo{Key: stream.Key, Version: stream.Version})
	}
	return page, body.Next, nil
}

// Streams yields all streams of a topic whose keys start with prefix, and ends after an error. A
// stream that exists at the start is yielded once; one that is created meanwhile may be missing.
func (c *Client) Streams(ctx context.Context, topic, prefix string) iter.Seq2[StreamInfo, error] {
	return func(yield func(StreamInfo, error) bool) {
		for request := (ListRequest{Prefix: prefix, Limit: 1000}); ; {
			page, next, err := c.ListStreams(ctx, topic, request)
			if err != nil {
				yield(StreamInfo{}, err)
				return
			}
			for _, stream := range page {
				if !yield(stream, nil) {
					return
				}
			}
			if request.After = next; next == "" {
				return
			}
		}
	}
}
