package httpapi

import (
	"encoding/base64"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// listCursorKind starts the cursors of stream lists, which tells them from other cursors.
const listCursorKind = "s."

// list returns a page of the keys and versions of a topic's streams.
func (h *streamHandler) list(r *httpserver.Request) error {
	request, err := parseList(r)
	if err != nil {
		return err
	}
	use := quotaOf(r)
	resume := use.pause()
	page, err := h.store.list(r.Context, request)
	if errors.Is(err, eventstore.ErrOtherTopic) {
		return invalidListCursor(err.Error())
	}
	if err != nil {
		return definite(err)
	}
	resume()
	body := []byte(`{"streams":[`)
	for i, stream := range page.Streams {
		if i > 0 {
			body = append(body, ',')
		}
		body = httpserver.AppendString(append(body, `{"key":`...), strings.ToValidUTF8(stream.Key, "\uFFFD"))
		if !utf8.ValidString(stream.Key) {
			body = appendMember(body, "keyBase64", base64.StdEncoding.EncodeToString([]byte(stream.Key)))
		}
		body = append(strconv.AppendInt(append(body, `,"version":`...), stream.Version, 10), '}')
	}
	body = append(body, ']')
	cursor := ""
	if page.Next != nil {
		cursor = listCursorKind + base64.RawURLEncoding.EncodeToString(append(page.Next.Topic[:], page.Next.Key...))
		body = appendMember(body, "next", cursor)
	}
	body = append(body, '}', '\n')
	if cursor != "" {
		query := url.Values{"after": {cursor}, "limit": {strconv.Itoa(request.Limit)}}
		if request.Prefix != "" {
			query.Set("prefix", request.Prefix)
		}
		r.HTTP.Response.Header.Set("Link", "<"+r.PublicPath()+"?"+query.Encode()+`>; rel="next"`)
	}
	if !r.HTTP.IsHead() {
		use.add(len(body))
	}
	r.HTTP.Response.Header.SetContentType(contentJSON)
	r.HTTP.Response.SetBodyRaw(body)
	return nil
}

func parseList(r *httpserver.Request) (*eventstore.ListRequest, error) {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "prefix", "after", "limit")
	if err != nil {
		return nil, badRequest("%v", err)
	}
	request := &eventstore.ListRequest{Topic: r.Variable("topic"), Prefix: query["prefix"], Limit: defaultLimit}
	if limit, ok := query["limit"]; ok {
		if request.Limit, err = parseLimit(limit, eventstore.MaxListStreams); err != nil {
			return nil, badRequest("%v", err)
		}
	}
	if query["after"] == "" {
		return request, nil
	}
	const idBytes = len(record.TopicID{})
	encoded, ok := strings.CutPrefix(query["after"], listCursorKind)
	cursor, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || len(cursor) < idBytes {
		return nil, invalidListCursor("after " + strconv.Quote(truncate(query["after"])) + " is not a cursor of a list of streams")
	}
	request.After = &eventstore.ListPosition{Topic: record.TopicID(cursor), Key: string(cursor[idBytes:])}
	return request, nil
}

func invalidListCursor(cause string) error {
	return newProblem(fasthttp.StatusBadRequest, "invalid-cursor", "invalid cursor",
		"%s; pass the member next of the previous page, or start again without after", cause)
}
