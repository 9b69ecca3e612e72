package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/stela-db/stela/services/web"
)

// rebuild starts the rebuild of an instance, or reports on it. It passes on the caller's password or
// token, so that the public gateway needs no permission to alter the cluster.
func (g *Gateway) rebuild(r *web.Request) error {
	instance, err := g.findInstance(r.Name("name"), r.Query("address"))
	if err != nil {
		return err
	}
	call := web.Call{Path: "/ops/rebuild"}
	if call.OnBehalf, err = r.Authorization(); err != nil {
		return err
	}
	if r.Method() == http.MethodPost {
		if len(r.Body()) > 0 {
			return web.NewProblem(http.StatusBadRequest, "this route takes no body; the service's own /ops/rebuild has options")
		}
		call.Method, call.Body = http.MethodPost, map[string]string{"switch": "when-equal"}
	}
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	response, err := instance.Do(ctx, call)
	switch problem, answered := errors.AsType[*web.Problem](err); {
	case err == nil:
		if call.Method == http.MethodPost {
			user, _, _ := (&http.Request{Header: http.Header{"Authorization": {call.OnBehalf}}}).BasicAuth()
			g.config.Logger.Info("rebuild started", "service", r.Name("name"), "address", instance.Address(), "remote", r.RemoteHost(), "user", user)
		}
		r.Bytes(response.Status, response.Headers["Content-Type"], response.Body)
		return nil
	case !answered:
		return web.NewProblem(http.StatusServiceUnavailable, "the %s service is not responding", r.Name("name")).WithRetryAfter(1)
	case problem.Status == http.StatusForbidden && call.OnBehalf == "":
		return web.NewProblem(http.StatusForbidden, "log in with a password or a token, since the gateway cannot pass on a certificate: %v", err)
	}
	return err
}

// findInstance returns the instance of a service at an address, which may be "" if there is only one.
func (g *Gateway) findInstance(name, address string) (*web.Client, error) {
	service := g.services[name]
	if service == nil {
		return nil, web.NewProblem(http.StatusNotFound, "no such service: %.80q; there are %s", name, strings.Join(g.names, ", "))
	}
	var addresses []string
	for _, c := range service.clients {
		if c.Address() == address || address == "" && len(service.clients) == 1 {
			return c, nil
		}
		addresses = append(addresses, c.Address())
	}
	return nil, web.NewProblem(http.StatusBadRequest, "choose an instance of %s with ?address=, one of %s", name, strings.Join(addresses, ", "))
}
