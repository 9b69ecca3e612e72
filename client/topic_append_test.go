package client_test

import (
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestSetTags(t *testing.T) {
	original := client.Event{Extensions: []client.Attribute{{Name: "tags", Value: " a, b c,"}, {Name: "x", Value: "y"}}}
	changed := original
	if err := changed.SetTags("d"); err != nil || !slices.Equal(changed.Tags(), []string{"d"}) || changed.Extension("x") != "y" {
		t.Errorf("%+v, %v", changed, err)
	}
	if got := original.Tags(); !slices.Equal(got, []string{"a", "b c"}) {
		t.Errorf("the original has the tags %q", got)
	}
	for _, tag := range []string{"", "a,b", " a", "\xff"} {
		if changed.SetTags(tag) == nil {
			t.Errorf("%q was accepted", tag)
		}
	}
}

func TestTopicAppendPassesOverOldAndFailingNodes(t *testing.T) {
	ctx, request := t.Context(), client.TopicAppend{Events: []client.TopicEvent{{Key: "a", ID: "1", Type: "x", Source: "/s"}}}
	old := []*fakeServer{
		newFakeServer(t, httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`)),
		newFakeServer(t, httpResponse(http.StatusMethodNotAllowed, "")),
		newFakeServer(t, httpResponse(http.StatusNotImplemented, `{"type":"urn:stela:problem:not-supported"}`)),
	}
	if _, err := open(t, old...).Append(ctx, "t", request); !errors.Is(err, client.ErrOldNode) {
		t.Errorf("only old nodes: %v", err)
	}
	slow := newFakeServer(t, httpResponse(http.StatusGatewayTimeout, ""), httpResponse(http.StatusOK, `{"position":1}`))
	got, err := open(t, append(old, slow)...).Append(ctx, "t", request)
	if err != nil || !got.Duplicate || len(slow.bodies) != 2 || slow.bodies[0] != slow.bodies[1] {
		t.Errorf("%+v, %v after %q", got, err, slow.bodies)
	}
}
