package client

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// A StreamPage is one response of a node to a read of a stream.
type StreamPage struct {
	Events  []Event
	Version int64        // the stream's newest
	Next    *ReadRequest // continues the read; nil if no events remain
}

// ReadPage is like ReadTypes, but returns after the first response, which bounds its time and memory. The page may
// have fewer events than the limit, or none, although more follow.
func (s *Stream) ReadPage(ctx context.Context, request ReadRequest, types ...string) (page StreamPage, err error) {
	err = s.skipTruncated(ctx, request, func(request ReadRequest) error {
		events, got, err := s.readPage(ctx, request, s.path()+"?"+request.encode(types))
		if err != nil {
			return err
		}
		page = StreamPage{Events: events}
		if page.Version, err = s.versionOf(got); err != nil {
			return err
		}
		link := got.header.Get("Link")
		if link == "" {
			return nil
		}
		target, _, _ := strings.Cut(link, ">")
		_, query, _ := strings.Cut(target, "?")
		values, _ := url.ParseQuery(query) // A malformed query has no valid version.
		if request.From, err = strconv.ParseInt(values.Get("from"), 10, 64); err != nil {
			return fmt.Errorf("read %s stream %q: header Link %q names no version", s.topic, s.key, link)
		}
		request.FromEnd, page.Next = false, &request
		return nil
	})
	return page, err
}

// versionOf returns the stream's newest version from the response to a read.
func (s *Stream) versionOf(got httpResponse) (int64, error) {
	text := got.header.Get("Stream-Version")
	version, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read %s stream %q: header Stream-Version %q is not a version", s.topic, s.key, text)
	}
	return version, nil
}
