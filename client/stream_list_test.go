package client_test

import (
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestStreamsFollowsTheCursor(t *testing.T) {
	page := func(after, body string) func(http.ResponseWriter, *http.Request) {
		return func(w http.ResponseWriter, r *http.Request) {
			if want := "/v1/topics/t/streams?after=" + after + "&limit=1000&prefix=a%26"; r.URL.RequestURI() != want {
				t.Errorf("requested %s, want %s", r.URL.RequestURI(), want)
			}
			httpResponse(http.StatusOK, body)(w, r)
		}
	}
	d := newFakeServer(t,
		page("", `{"streams":[{"key":"a&","version":3}],"next":"c1"}`),
		page("c1", `{"streams":[{"key":"a&?","keyBase64":"YSb/","version":0}],"next":"c2"}`),
		httpResponse(http.StatusBadRequest, `{"type":"urn:stela:problem:invalid-cursor"}`))
	var got []client.StreamInfo
	var last error
	for stream, err := range open(t, d).Streams(t.Context(), "t", "a&") {
		if last = err; err == nil {
			got = append(got, stream)
		}
	}
	rejection, ok := errors.AsType[*client.StatusError](last)
	if !slices.Equal(got, []client.StreamInfo{{Key: "a&", Version: 3}, {Key: "a&\xff"}}) || !ok || rejection.Kind != "invalid-cursor" {
		t.Errorf("got %v, %v", got, last)
	}
}
