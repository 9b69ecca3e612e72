package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// EraseRecord starts to remove a record without a key from an event store, which Stream.Erase cannot
// do. It needs Delete on the topic, and is safe to repeat. AwaitRecordErasure waits until it is done.
func (c *Client) EraseRecord(ctx context.Context, topic string, partition int32, offset int64) (Erasure, error) {
	status, err := c.callErasure(ctx, http.MethodDelete, recordPath(topic, partition, offset))
	if err != nil {
		return status, fmt.Errorf("erase %s: %w", recordName(topic, partition, offset), err)
	}
	return status, nil
}

// AwaitRecordErasure is Stream.AwaitErasure for a record, and returns the last status.
func (c *Client) AwaitRecordErasure(ctx context.Context, topic string, partition int32, offset int64, progress func(Erasure)) (Erasure, error) {
	name := recordName(topic, partition, offset)
	return awaitErasure(ctx, name, progress, func(ctx context.Context) (Erasure, error) {
		status, err := c.callErasure(ctx, http.MethodGet, recordPath(topic, partition, offset)+"/erasure")
		if err != nil {
			return status, fmt.Errorf("read the erasure of %s: %w", name, err)
		}
		return status, nil
	})
}

func recordPath(topic string, partition int32, offset int64) string {
	return fmt.Sprintf("/v1/topics/%s/records/%d/%d", url.PathEscape(topic), partition, offset)
}

func recordName(topic string, partition int32, offset int64) string {
	return fmt.Sprintf("record %s/%d/%d", topic, partition, offset)
}
