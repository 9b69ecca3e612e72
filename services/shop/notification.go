package shop

import (
	"context"
	"log/slog"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/mail"
	"github.com/stela-db/stela/services/shop/notification"
	"github.com/stela-db/stela/services/web"
)

func (c Config) runNotification(ctx context.Context, log *client.Client, address string, logger *slog.Logger) error {
	mailAddress, err := AddressOf(c.Address, event.Mail)
	if err != nil {
		return err
	}
	server := web.NewClient(mailAddress, c.Client.Dial, c.Client.Security)
	defer server.Close()
	return framework.New(notification.Definition(log, server), framework.Config{
		Client: log, Topics: append(Topics(), notification.Topics()...), State: c.StateOf(event.Notification),
		Address: address, AllowedHosts: c.AllowedHosts, Listen: c.Listen, Guard: c.guard, Now: c.Now, Logger: logger,
	}).Run(ctx)
}

func (c Config) runMail(ctx context.Context, log *client.Client, address string, logger *slog.Logger) error {
	return mail.New(mail.Config{
		Client: log, Address: address, AllowedHosts: c.AllowedHosts, Listen: c.Listen, Guard: c.guard, Logger: logger,
	}).Run(ctx)
}
