package baseline

import (
	"context"
	"fmt"
	"net/http"

	"github.com/stela-db/stela/services/web"
)

// A Role is the distance of a program's port from that of the public API. The event-driven services
// number their ports in the same way.
type Role int

// The roles of all designs. In the baselines, the order module serves the public API.
const (
	Front Role = iota
	Order
	Payment
	Inventory
	Shipping
	Query
	Provider
	Loyalty
)

// Address returns the address of a role, given the port of the public API.
func Address(port int, role Role) string { return fmt.Sprintf("127.0.0.1:%d", port+int(role)) }

// A Call is an operation of a module, in this process or in another. Every call is idempotent.
type Call[In, Out any] func(context.Context, In) (Out, error)

// Serve offers a call that writes. It responds after the writes are synced.
func Serve[In, Out any](p *Program, path string, call Call[In, Out]) {
	ServeRead(p, path, func(ctx context.Context, in In) (Out, error) {
		out, err := call(ctx, in)
		if err != nil {
			return out, err
		}
		return out, p.Sync()
	})
}

// ServeRead offers a call without a sync. A program that stops lets the call finish.
func ServeRead[In, Out any](p *Program, path string, call Call[In, Out]) {
	p.Web.Handle(http.MethodPost, path, func(r *web.Request) error {
		var in In
		if err := r.DecodeJSON(&in); err != nil {
			return err
		}
		out, err := call(context.WithoutCancel(r.Context()), in)
		if err != nil {
			return err
		}
		return r.JSON(http.StatusOK, out)
	})
}

// Remote returns a call that another program serves.
func Remote[In, Out any](p *Program, role Role, path string) Call[In, Out] {
	client := web.NewClient(Address(p.Port, role), nil)
	call := func(ctx context.Context, in In) (out Out, err error) {
		_, err = client.Do(ctx, web.Call{Method: http.MethodPost, Path: path, Body: in, Into: &out})
		return out, err
	}
	if p.Resilient {
		return resilient(call)
	}
	return call
}
