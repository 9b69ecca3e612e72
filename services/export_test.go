package services

import (
	"log/slog"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/mail"
	"github.com/stela-db/stela/services/notification"
	"github.com/stela-db/stela/services/psp"
)

// RoutesOf returns the routes of a role.
func RoutesOf(role string) ([]string, error) {
	c, logger := Config{}.withDefaults(), slog.New(slog.DiscardHandler)
	switch role {
	case event.Gateway:
		g, err := c.newGateway(nil, c.Address, logger)
		if err != nil {
			return nil, err
		}
		return g.Routes(), nil
	case psp.Name:
		return psp.New(psp.Config{}).Routes(), nil
	case event.Notification:
		return notification.New(notification.Config{}).Routes(), nil
	case event.Mail:
		return mail.New(mail.Config{}).Routes(), nil
	default:
		service, err := c.newService(role, nil, c.Address, logger)
		if err != nil {
			return nil, err
		}
		return service.Routes(), nil
	}
}
