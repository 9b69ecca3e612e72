// Command shop-shipping runs one instance of the shipping service.
package main

import (
	"context"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/shipping"
)

func main() { roles.Main(event.Shipping, nil, serve, shipping.New().Definition) }

func serve(ctx context.Context, host framework.Host) error {
	return framework.New(shipping.New().Definition(), host.Config).Run(ctx)
}
