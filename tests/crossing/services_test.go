package crossing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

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
	if strings.HasPrefix(name, "divided") {
		c.Divide()
	}
	framework.Event(c, "seen", func(s *written, e written) { s.Text += e.Text })
	framework.On(c, input, "written", func(string, written) string { return "all" },
		func(d *framework.Decider, _, e written) error { return d.Append(e) })
	c.StartAt(input, "written", time.Time{})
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

func newService(p *topic) holder   { return p.program("service", "", 1) }
func newReadModel(p *topic) holder { return p.program("model", p.database, 1) }

// newDivided runs an owner, a standby, and an instance that has to replay the stream.
func newDivided(p *topic) holder { return p.program("divided", "", 3) }

// program runs a service until each instance has the newest records. If one exits instead, the holder
// discards the states, as the manual says, and runs it again.
func (p *topic) program(kind, database string, count int) holder {
	name := kind + p.story.name + p.name
	instances := make([]*instance, count)
	for i := range instances {
		address := testport.Address(p.t)
		config := process.Config{
			Args: []string{"--brokers", p.cluster.Kafka(1), "--http", p.cluster.HTTP(1), "--listen", address},
			Env:  append(process.Environment(), "CROSSING_NAME="+name, "CROSSING_INPUT="+p.name, "CROSSING_DATABASE="+database),
		}
		if database == "" {
			config.Args = append(config.Args, "--data", filepath.Join(p.path(name), strconv.Itoa(i)))
		}
		instances[i] = &instance{config: config, address: address, name: name}
	}
	return reader(func(ctx context.Context, newest string) (string, error) {
		got, err := runService(ctx, instances, newest)
		if got != "exits" || err != nil {
			return got, err
		}
		err = errors.Join(os.RemoveAll(p.path(name)), dropSchema(ctx, p.database, name+"_v1"))
		rebuilt, failure := runService(ctx, instances, newest)
		return got + ", then " + rebuilt, errors.Join(err, failure)
	})
}

type instance struct {
	*process.Process

	config        process.Config
	name, address string
	output        *testcluster.Output
}

func runService(ctx context.Context, instances []*instance, newest string) (got string, err error) {
	for _, in := range instances {
		in.output = new(testcluster.Output)
		in.config.Output = in.output
		if in.Process, err = process.Start(in.config); err != nil {
			return "", err
		}
		defer in.Kill() //nolint:gocritic // All instances run until the end.
	}
	exited := -1
	err = testcluster.Poll(ctx, func(ctx context.Context) (err error) {
		got, err = commonState(ctx, instances, newest)
		if exited = slices.IndexFunc(instances, func(in *instance) bool { return !in.Running() }); exited >= 0 {
			return nil
		}
		return err
	})
	if exited >= 0 {
		if in := instances[exited]; in.Err() == nil || !strings.Contains(in.output.Tail(2), "delete ") {
			err = fmt.Errorf("it names no next step: %s", in.output.Tail(2))
		}
		return "exits", err
	}
	var stops errgroup.Group // If they stopped one by one, the last would load all partitions.
	for _, in := range instances {
		stops.Go(func() error { return in.Stop(ctx) })
	}
	err = errors.Join(err, stops.Wait())
	if slices.ContainsFunc(instances, func(in *instance) bool { return skippedInputs.MatchString(in.output.String()) }) {
		got += " with a warning"
	}
	return got, err
}

// commonState returns an error until the instances have divided their partitions, agree, and have the newest records.
func commonState(ctx context.Context, instances []*instance, newest string) (got string, err error) {
	if len(instances) > 1 {
		if err := checkDivision(ctx, instances); err != nil {
			return "", err
		}
	}
	for i, in := range instances {
		body, err := testcluster.Get(ctx, client.Security{}, in.address+"/"+in.name+"/all")
		if i > 0 && digitsIn(body) != got {
			return got, errors.Join(fmt.Errorf("another instance has %q", digitsIn(body)), err)
		}
		if got = digitsIn(body); !strings.HasSuffix(got, newest) {
			return got, errors.Join(fmt.Errorf("the service has logged: %s", in.output.Tail(3)), err)
		}
	}
	return got, nil
}

func checkDivision(ctx context.Context, instances []*instance) error {
	var owned, held int
	for _, in := range instances {
		var status framework.Status
		body, err := testcluster.Get(ctx, client.Security{}, in.address+"/ops/status")
		if err := errors.Join(err, json.Unmarshal(body, &status)); err != nil {
			return err
		}
		owned, held = owned+status.OwnedPartitions, held+status.HeldPartitions
	}
	if owned == 0 || held != 2*owned {
		return fmt.Errorf("the instances own %d partitions and hold %d", owned, held)
	}
	return nil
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
