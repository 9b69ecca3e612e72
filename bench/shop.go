package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
)

// shopRoles are the order services in the order of their ports. The benchmark knows the shop only
// through its commands, routes and topics, so that it can measure other releases too.
var shopRoles = []string{"gateway", "order", "payment", "inventory", "shipping", "query", "psp", "notification", "mail"}

// coreRoles is the number of roles without those that send mails.
const coreRoles = 7

// shopPollInterval is long enough that polling costs the shop little CPU time.
const shopPollInterval = 50 * time.Millisecond

// A shop is a new cluster and the processes of the order services that use it.
type shop struct {
	*run
	cluster  *clusterInstance
	services Cluster
	program  string
	port     int // the gateway's
	web      *http.Client
}

// shopProgram returns the path of the shop that is installed beside the stela binary.
func (s *Stela) shopProgram() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find this program's file: %w", err)
	}
	name, install := "shop", "make build"
	if s.Baseline {
		name, install = "shop-baseline", installPeers
	}
	path := filepath.Join(filepath.Dir(cmp.Or(s.Path, self)), name)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("the shop is not installed (%s): %w", install, err)
	}
	return path, nil
}

// withShop calls use with a shop whose nodes are running and whose services are not.
func (r *run) withShop(ctx context.Context, use func(*shop, context.Context) error) (err error) {
	s := &shop{run: r, web: &http.Client{Timeout: limit, Transport: &http.Transport{MaxIdleConnsPerHost: max(orderRequests, r.config.Outstanding)}}}
	if s.program, err = r.peer.System.(shopSystem).shopProgram(); err != nil {
		return err
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	if s.cluster, err = r.startOwnCluster(ctx); err != nil {
		return err
	}
	defer s.cluster.close()
	defer s.services.Kill()
	defer s.web.CloseIdleConnections()
	if s.port, err = process.FreePorts(host, r.Port+3*r.config.Nodes, len(shopRoles)); err != nil {
		return err
	}
	if err := use(s, ctx); err != nil {
		return fmt.Errorf("%w; see %s", err, s.cluster.log.Name())
	}
	return nil
}

// roleAddress returns the address of a role whose gateway has the given port.
func roleAddress(port int, role string) string {
	return net.JoinHostPort(host, strconv.Itoa(port+slices.Index(shopRoles, role)))
}

func (s *shop) url(role, path string) string { return "http://" + roleAddress(s.port, role) + path }

// command returns a command of the shop that keeps its databases in a directory with that name.
func (s *shop) command(name string, port int, args ...string) process.Config {
	return process.Config{
		Path: s.program,
		Env:  slices.DeleteFunc(process.Environment(), func(v string) bool { return strings.HasPrefix(v, "SHOP_") }),
		Args: slices.Concat(args, []string{
			"--brokers", strings.Join(s.cluster.Brokers, ","), "--http", strings.Join(s.cluster.HTTP, ","),
			"--gateway", roleAddress(port, "gateway"), "--data", filepath.Join(s.cluster.dir, name),
		}),
	}
}

// add adds a process for some roles without starting it. Its metrics are those of the first role.
func (s *shop) add(name string, port int, roles ...string) *Node {
	n := &Node{
		name: name, Metrics: "http://" + roleAddress(port, roles[0]) + "/metrics", Web: s.web,
		Command: s.command(name, port, "up", "--role", strings.Join(roles, ","), "--log-level", "warn"),
	}
	s.services.Nodes = append(s.services.Nodes, n)
	return n
}

// kill kills a process and removes it from those that must keep running.
func (s *shop) kill(n *Node) {
	n.Kill()
	s.services.Nodes = slices.DeleteFunc(s.services.Nodes, func(other *Node) bool { return other == n })
}

// check returns an error if a node or a service has exited.
func (s *shop) check() error { return errors.Join(s.cluster.Check(), s.services.Check()) }

// await polls until pending returns nil. It gives up when pending has returned the same error for
// too long, because the shop is then making no progress.
func (s *shop) await(ctx context.Context, pending func() error) error {
	last, since := "", time.Now()
	for {
		err := pending()
		switch {
		case err == nil:
			return nil
		case err.Error() != last:
			last, since = err.Error(), time.Now()
		case time.Since(since) > limit:
			return fmt.Errorf("no progress for %v: %w", limit, err)
		}
		if err := cmp.Or(sleep.For(ctx, shopPollInterval), s.check()); err != nil {
			return err
		}
	}
}

// drain waits until all services are ready and have processed the whole log. It needs two equal
// readings, because one service may append after another has reported that it has no lag.
func (s *shop) drain(ctx context.Context) error {
	type service struct {
		Service, State                   string
		LagEvents, Folded, Parked, Aside int64
	}
	busy := func(s service) bool { return s.State != "ready" || s.LagEvents != 0 || s.Parked+s.Aside > 0 }
	return s.await(ctx, func() error {
		var readings [2]struct{ Services []service }
		for i := range readings {
			if err := s.get(ctx, s.url("gateway", "/v1/status"), &readings[i]); err != nil {
				return err
			}
			if at := slices.IndexFunc(readings[i].Services, busy); at >= 0 {
				return fmt.Errorf("a service has not processed the log: %+v", readings[i].Services[at])
			}
		}
		if !slices.Equal(readings[0].Services, readings[1].Services) {
			return errors.New("the services keep appending")
		}
		return nil
	})
}

func (s *shop) get(ctx context.Context, url string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	return s.do(request, into)
}

// do sends a request and decodes the JSON of a successful response, unless into is nil.
func (s *shop) do(request *http.Request, into any) error {
	response, err := s.web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return fmt.Errorf("read %s: %w", request.URL, err)
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: status %s: %s", request.URL, response.Status, bytes.TrimSpace(body))
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(body, into)
}
