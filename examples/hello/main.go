// Command hello appends an event to a stream of a local node and reads the stream back.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/stela-db/stela/client"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "hello:", err)
		os.Exit(1)
	}
}

func run() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	c, err := client.New(client.Config{})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopics(ctx, client.EventStoreTopic("ledger", 1)); err != nil {
		return err
	}

	// A second run stores nothing, because the server recognizes the event's id as a retry.
	order := c.Stream("ledger", "9827")
	placed := client.Event{ID: "1", Type: "order.placed", Source: "/hello", Data: []byte(`{"total":12900}`)}
	if _, err := order.Append(ctx, client.ExpectNone, placed); err != nil {
		return err
	}
	events, err := order.All(ctx)
	for _, e := range events {
		fmt.Println(e.Version, e.Type, string(e.Data))
	}
	return err
}
