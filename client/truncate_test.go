package client_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestAwaitErasure(t *testing.T) {
	pending := httpResponse(http.StatusOK, `{"state":"pending","before":1,"pendingNodes":[2,3]}`)
	d := newFakeServer(t, pending, httpResponse(http.StatusServiceUnavailable, ""), httpResponse(http.StatusOK, `{"state":"done"}`),
		httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-erasure"}`),
		httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`),
		httpResponse(http.StatusOK, `{"state":"done","remainsIn":[""]}`), pending)
	stream := open(t, d).Stream("t", "k")
	for _, want := range []error{nil, client.ErrNoErasure, client.ErrOldNode, client.ErrDataRemains} {
		if err := stream.AwaitErasure(t.Context(), nil); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := stream.AwaitErasure(ctx, func(client.Erasure) { cancel() })
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "pending on nodes [2 3]") {
		t.Errorf("got %v", err)
	}
}
