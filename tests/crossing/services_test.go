package crossing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/postgres"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestMain also runs the services, as processes of the test's own program.
func TestMain(m *testing.M) {
	switch name, input, database := os.Getenv("CROSSING_NAME"), os.Getenv("CROSSING_INPUT"), os.Getenv("CROSSING_DATABASE"); {
	case database != "":
		framework.Main(readModel(name, input, database))
	case name != "":
		framework.Main(entity(name, input))
	default:
		os.Exit(testprogram.With(m.Run))
	}
}

type written struct {
	Text string `json:"text"`
}

func entity(name, input string) framework.Component {
	c := framework.NewEntity[written](name)
	framework.Event(c, "seen", func(s *written, e written) { s.Text += e.Text })
	framework.On(c, input, "written", func(string, written) string { return "all" },
		func(d *framework.Decider, _, e written) error { return d.Append(e) })
	return c
}

func readModel(name, input, database string) framework.Component {
	m := postgres.NewReadModel(name, postgres.Config{URL: database, Version: 1, Tables: `create table seen (key text, value text, arrival serial)`})
	postgres.Project(m, input, "written", func(b *postgres.Batch, at framework.Envelope, e written) {
		b.Exec(`insert into seen values ($1, $2)`, at.Key, e.Text)
	})
	postgres.OnErase(m, input, func(b *postgres.Batch, key string) { b.Exec(`delete from seen where key = $1`, key) })
	postgres.Query(m, "/all", func(ctx context.Context, tx pgx.Tx, _ *web.Request) (all string, err error) {
		err = tx.QueryRow(ctx, `select coalesce(string_agg(value, '' order by arrival), '') from seen`).Scan(&all)
		return all, err
	})
	return m
}

func startDatabase(t *testing.T) string { return testpostgres.Start(t, "max_connections=300").URL }

func newService(p *topic) holder   { return p.program("service", "") }
func newReadModel(p *topic) holder { return p.program("model", p.database) }

// program runs a service until it has the newest records. If the service exits instead, the holder
// discards its state, as the manual says, and runs it again.
func (p *topic) program(kind, database string) holder {
	name, address := kind+p.story.name+p.name, testport.Address(p.t)
	config := process.Config{
		Args: []string{"--brokers", p.cluster.Kafka(1), "--http", p.cluster.HTTP(1), "--listen", address},
		Env:  append(process.Environment(), "CROSSING_NAME="+name, "CROSSING_INPUT="+p.name, "CROSSING_DATABASE="+database),
	}
	if database == "" {
		config.Args = append(config.Args, "--data", p.path(name))
	}
	return reader(func(ctx context.Context, newest string) (string, error) {
		got, err := runService(ctx, config, address+"/"+name+"/all", newest)
		if got != "exits" || err != nil {
			return got, err
		}
		err = errors.Join(os.RemoveAll(p.path(name)), dropSchema(ctx, p.database, name+"_v1"))
		rebuilt, failure := runService(ctx, config, address+"/"+name+"/all", newest)
		return got + ", then " + rebuilt, errors.Join(err, failure)
	})
}

func runService(ctx context.Context, config process.Config, resource, newest string) (got string, err error) {
	output := new(testcluster.Output)
	config.Output = output
	service, err := process.Start(config)
	if err != nil {
		return "", err
	}
	defer service.Kill()
	err = testcluster.Poll(ctx, func(ctx context.Context) error {
		body, err := testcluster.Get(ctx, client.Security{}, resource)
		if got = digitsIn(body); service.Running() && !strings.HasSuffix(got, newest) {
			return errors.Join(fmt.Errorf("the service has logged: %s", output.Tail(3)), err)
		}
		return nil
	})
	if !service.Running() {
		if service.Err() == nil || !strings.Contains(output.Tail(2), "delete ") {
			err = fmt.Errorf("it names no next step: %s", output.Tail(2))
		}
		return "exits", err
	}
	err = errors.Join(err, service.Stop(ctx))
	if skippedInputs.MatchString(output.String()) {
		got += " with a warning"
	}
	return got, err
}

var skippedInputs = regexp.MustCompile(`WARN.*(created again|retention|expired|no longer)`)

func dropSchema(ctx context.Context, database, schema string) error {
	connection, err := pgx.Connect(ctx, database)
	if err != nil {
		return err
	}
	_, err = connection.Exec(ctx, "drop schema if exists "+schema+" cascade")
	return errors.Join(err, connection.Close(ctx))
}
