package httpapi

import (
	"fmt"
	"math"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// appendNothing responds to an empty batch, which CloudEvents allows. It stores nothing and converts
// no topic, but checks the condition like any other append.
func (s *Server) appendNothing(r *httpserver.Request, conditions *appendConditions) error {
	resume := quotaOf(r).pause()
	got, err := s.broker.read(r.Context, &eventstore.ReadRequest{
		Topic: r.Variable("topic"), Key: []byte(r.Variable("stream")), From: math.MaxInt64, Limit: 1, MinVersion: -1,
	})
	resume()
	if err != nil {
		return err
	}
	version := got.LastVersion
	if !conditions.allow(version) {
		return s.appendError(r, &broker.ConflictError{Expected: conditions.first(), Actual: version}, conditions)
	}
	s.setVersion(&r.HTTP.Response, conditions.topic, version)
	respondJSON(r, fasthttp.StatusOK, fmt.Appendf(nil, `{"firstVersion":%d,"lastVersion":%d,"partition":-1,"firstOffset":-1}`, version+1, version))
	return nil
}
