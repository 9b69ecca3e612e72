// Command shop-mail runs the test mail server.
package main

import (
	"context"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/mail"
)

func main() { roles.Main(event.Mail, nil, serve, nil) }

func serve(ctx context.Context, host framework.Host) error {
	return mail.New(mail.Config{
		Client: host.Client, Address: host.Address, AllowedHosts: host.AllowedHosts, Listen: host.Listen,
		Guard: host.Guard, Logger: host.Logger,
	}).Run(ctx)
}
