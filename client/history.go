package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/history"
)

// ErrLostHistory is wrapped by the error of a call whose cursor, version or offset lies beyond the
// point to which the cluster was restored or recovered. The call had no effect. Discard what the
// program has derived from the lost events, and then use a new Client or call AcceptHistory.
var ErrLostHistory = history.ErrLost

// lostHistory is the problem type of ErrLostHistory.
const lostHistory = "lost-history"

// Is makes errors.Is find ErrLostHistory.
func (e *StatusError) Is(target error) bool { return target == ErrLostHistory && e.Kind == lostHistory }

// histories is what a client knows about the cluster's history. Both fields are nil until a node has
// served a topic, because a node without its metadata would name the wrong one.
type histories struct {
	// accepted is the history of the versions and offsets that the program passes. It does not follow
	// a restore, because the client cannot tell which of those numbers are from before.
	accepted atomic.Pointer[history.ID]
	latest   atomic.Pointer[history.ID]
}

func (h *histories) observe(id history.ID) {
	if latest := h.latest.Load(); latest == nil || *latest != id {
		seen := new(id)
		h.accepted.CompareAndSwap(nil, seen)
		h.latest.Store(seen)
	}
}

// do sends an HTTP request in the accepted history, unless it names another one.
func (h *histories) do(with *http.Client, request *http.Request) (*http.Response, error) {
	if id := h.accepted.Load(); id != nil && request.Header.Get(history.Header) == "" {
		request.Header.Set(history.Header, id.String())
	}
	response, err := with.Do(request)
	if err != nil {
		return nil, err
	}
	text := response.Header.Get(history.Header)
	served := response.StatusCode < http.StatusMultipleChoices || response.StatusCode == http.StatusConflict
	if text != "" || served && strings.HasPrefix(request.URL.Path, "/v1/topics/") {
		if id, err := history.Parse(cmp.Or(text, history.Original.String())); err == nil {
			h.observe(id)
		}
	}
	return response, nil
}

// metadata sends a Metadata request that also asks for the history.
func (h *histories) metadata(ctx context.Context, k *kgo.Client, request *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	request.UnknownTags.Set(history.Tag, nil)
	response, err := request.RequestWith(ctx, k)
	if err == nil && slices.ContainsFunc(response.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode == 0 }) {
		id := history.Original
		response.UnknownTags.Each(func(tag uint32, value []byte) {
			if tag == history.Tag && len(value) == 8 {
				id = history.ID(binary.BigEndian.Uint64(value))
			}
		})
		h.observe(id)
	}
	return response, err
}

// AcceptHistory declares that the program no longer holds versions or offsets from before the last
// restore or recovery that the client has noticed.
func (c *Client) AcceptHistory() { c.histories.accepted.Store(c.histories.latest.Load()) }

// MarkHistory ties a text to the cluster's history, as of the last append, stream read or TopicIDs.
// The text must not be empty or contain a tilde, and stays as it is until the first restore or
// recovery. Store the result beside offsets, for CheckHistory.
func (c *Client) MarkHistory(text string) string {
	if id := c.histories.latest.Load(); id != nil {
		return id.Mark(text)
	}
	return text
}

// CheckHistory returns an error that wraps ErrLostHistory unless the cluster still has all records
// before offsets that were counted when MarkHistory returned marked. It asks the nodes over HTTP only
// if the history has changed since.
func (c *Client) CheckHistory(ctx context.Context, marked string, offsets Offsets) error {
	_, id := history.Cut(marked)
	if latest := c.histories.latest.Load(); latest != nil && *latest == id {
		return nil
	}
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			if offset == 0 {
				continue
			}
			target := fmt.Sprintf("/v1/topics/%s/records?partition=%d&offset=%d&limit=1&clip=1", url.PathEscape(topic), partition, offset)
			got, err := c.doHTTP(ctx, func(ctx context.Context, base string) (*http.Request, error) {
				r, err := http.NewRequestWithContext(ctx, http.MethodGet, base+target, nil)
				if err == nil {
					r.Header.Set(history.Header, id.String())
				}
				return r, err
			})
			if err == nil && got.status != http.StatusOK {
				err = got.statusError()
			}
			if err != nil {
				return fmt.Errorf("check the history of %s: %w", topic, err)
			}
		}
	}
	return nil
}
