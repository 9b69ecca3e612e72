// Command shop-query runs one instance of the read model.
package main

import (
	"context"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/query"
)

func main() { roles.Main(event.Query, nil, serve, query.Definition) }

func serve(ctx context.Context, host framework.Host) error {
	service := framework.New(query.Definition(), host.Config)
	query.Serve(service, time.Now)
	return service.Run(ctx)
}
