// Command shop-loyalty is the consumer that the matrix adds to the running event-driven services.
package main

import (
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

func main() {
	type account struct{ Orders, Points int64 }
	loyalty := framework.NewReadModel[account]("loyalty")
	framework.Project(loyalty, event.OrderEvents, event.OrderShipped{}.EventType(),
		func(_ string, e event.OrderShipped) string { return e.CustomerID },
		func(a *account, e event.OrderShipped) {
			a.Orders++
			a.Points += e.TotalMinor / 100
		})
	framework.Main(loyalty)
}
