package servicecmd

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
)

func (c *commandLine) forgetFlags(flags *flag.FlagSet) {
	c.logFlags(flags)
	flags.StringVar(&c.person, "person", "", "the `id` of the person")
	flags.BoolVar(&c.waitOnly, "wait-only", false, "erase nothing, and wait for an earlier forget")
}

// forget erases a person's key. It calls the log and not an instance, so that the services need no
// permission to delete keys.
func (c *commandLine) forget(ctx context.Context) error {
	if c.person == "" {
		return usagef("name the person with --person")
	}
	security, err := c.security()
	if err != nil {
		return err
	}
	log, err := client.New(client.Config{HTTP: splitList(c.http), ClientID: c.program.Name, Security: security})
	if err != nil {
		return usageError{err}
	}
	defer log.Close()
	// The erasure may take long, but a wrong address must fail soon.
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if _, err := log.Stream(c.keyTopic, c.person).Start(limited); err != nil && !errors.Is(err, client.ErrStreamNotFound) {
		return fmt.Errorf("%w; check --http, --key-topic and the login", err)
	}
	keys := personal.NewKeys(log, c.keyTopic)
	forget := keys.Forget
	if c.waitOnly {
		forget = keys.AwaitForgotten
	}
	err = forget(ctx, c.person, func(e client.Erasure) { fmt.Fprintf(c.Err, "the erasure is %s\n", e) })
	switch {
	case err == nil:
		fmt.Fprintf(c.Out, "forgot %q: no node has the key, and running instances stop using it within %v\n", c.person, personal.CacheAge)
	case ctx.Err() != nil:
		return fmt.Errorf("%w; to resume the wait without erasing newer data, repeat the command with --wait-only", err)
	case errors.Is(err, client.ErrNoErasure):
		return fmt.Errorf("%w; to forget the person, leave out --wait-only", err)
	}
	return err
}
