package servecmd

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/cmd/internal/pod"
	"github.com/stela-db/stela/cmd/internal/securitycmd"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/timerslack"
	"github.com/stela-db/stela/server"
)

// podTrustFile is in the pod's volume; see certs.Issuer.
const podTrustFile = "trusted-cas.json"

func (c *serve) isPod() bool { return c.podDomain != "" || c.podCA != "" || c.podRack != "" }

func (c *serve) checkPodFlags(cmd *cobra.Command) error {
	if c.podDomain == "" && c.podRack != "" {
		return command.Usagef("--pod-rack needs --pod-domain; outside Kubernetes, set the broker config broker.rack")
	}
	if c.podDomain == "" {
		return command.Usagef("--pod-ca needs --pod-domain; outside Kubernetes, create certificates with 'stela cert'")
	}
	if (c.podCA == "") != (c.Certs == "") {
		return command.Usagef("a pod issues its certificates from --pod-ca into --certs; give both")
	}
	for _, name := range []string{"node", "peers", "join", "raft", "secure"} {
		if cmd.Flag(name).Changed {
			return command.Usagef("--%s cannot be used with --pod-domain; leave it out", name)
		}
	}
	return nil
}

func (c *serve) newPod(config server.Config) (*pod.Pod, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	p, err := pod.FromHostname(hostname)
	if err != nil {
		return nil, err
	}
	p.Domain, p.Volume, p.Logger = c.podDomain, config.Data, config.Logger
	p.IsReady = func(ctx context.Context, host string) bool {
		_, port, _ := net.SplitHostPort(config.HTTP) // It has been validated.
		security, err := c.Login.Security(cli.Environment, c.Getenv)
		return err == nil && localcluster.Readiness(ctx, net.JoinHostPort(host, port), security) == nil
	}
	p.API, err = pod.Connect(p.Set, c.Getenv)
	return p, err
}

// runPod runs the node of a StatefulSet's pod, and a successor whenever that node is removed.
func (c *serve) runPod(cmd *cobra.Command) error {
	if err := c.checkPodFlags(cmd); err != nil {
		return err
	}
	config, err := c.config()
	if err != nil {
		return err
	}
	p, err := c.newPod(config)
	if err != nil {
		return err
	}
	if err := c.setPodRack(cmd.Context(), p, config.BrokerConfigs); err != nil {
		return err
	}
	stop, err := c.diagnostics.profiles.Start()
	if err != nil {
		return err
	}
	defer stop()
	config.Fatal = func(err error) {
		if !isRemoval(err) {
			cli.ExitAfterReport(c.Err, markFinal(err), os.Exit)
		}
	}
	timerslack.Raise()
	ctx := cmd.Context()
	for err == nil && ctx.Err() == nil {
		if err = p.Configure(ctx, &config); err == nil {
			err = c.runPodNode(ctx, p, config)
		}
		if isRemoval(err) {
			err = p.Renumber(ctx, config.Node)
		}
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	config.Logger.Info("node has stopped", "node", config.Node)
	return nil
}

// setPodRack applies --pod-rack to the broker configs.
func (c *serve) setPodRack(ctx context.Context, p *pod.Pod, configs map[string]string) error {
	const key = "broker.rack"
	switch machine, label, _ := strings.Cut(c.podRack, ":"); {
	case c.podRack == "":
	case machine == "" || label == "":
		return command.Usagef("--pod-rack is %q; write it like worker-1:topology.kubernetes.io/zone", c.podRack)
	case configs[key] != "":
		return command.Usagef("--pod-rack and the broker config %s both set the rack; give one of the two", key)
	default:
		if rack := p.Rack(ctx, machine, label); rack != "" {
			configs[key] = rack
		}
	}
	return nil
}

func isRemoval(err error) bool {
	return errors.Is(err, server.ErrRemoved) || errors.Is(err, members.ErrRetired)
}

func (c *serve) runPodNode(ctx context.Context, p *pod.Pod, config server.Config) error {
	hangups, stopCatching := catchHangups()
	defer stopCatching()
	if err := cmp.Or(checkExposure(config), checkTokenScope(config)); err != nil {
		return err
	}
	stopIssuing, err := c.issuePodCertificates(ctx, p, config)
	if err != nil {
		return err
	}
	defer stopIssuing()
	node, err := newPodNode(ctx, config)
	if err != nil {
		return ExplainServe(err)
	}
	if node == nil {
		return nil
	}
	go reloadOn(hangups, node, config.Logger) // ends with stopCatching
	config.Logger.Info("node is up", "node", config.Node, "data", config.Data, "kafka", node.Addresses().Kafka, "version", config.Version)
	return p.Run(ctx, node, config.Node)
}

// newPodNode is newNode, but repeats the first start after a restore. That start fails unless the other
// pods connect within seconds, and DNS may still give them this pod's previous address.
//
// It also waits while the node must stay down. Kubernetes restarts a container whatever its exit status, and the
// operator needs a running one for 'stela salvage'.
func newPodNode(ctx context.Context, config server.Config) (*server.Server, error) {
	for reason := ""; ; {
		node, err := newNode(ctx, config)
		switch _, missing := os.Stat(filepath.Join(config.Data, server.RestoredFile)); {
		case server.MustStayDown(err):
			if err.Error() != reason {
				config.Logger.Error("the node stays down until an operator acts in this pod", "reason", err)
			}
			reason = err.Error()
		case err == nil || missing != nil:
			return node, err
		default:
			config.Logger.Warn("the restored node has not started: trying again", "error", err)
		}
		if err := sleep.For(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// issuePodCertificates writes the certificates of the node, and of the administrator for 'kubectl exec'. It keeps
// them current until stop is called, also while the node waits for its peers or terminates.
func (c *serve) issuePodCertificates(ctx context.Context, p *pod.Pod, config server.Config) (stop func(), _ error) {
	if c.podCA == "" {
		return func() {}, nil
	}
	issuer := &certs.Issuer{
		CA: c.podCA, Folder: config.Certs, TrustFile: filepath.Join(p.Volume, podTrustFile), Logger: config.Logger,
		Set: certs.Set{
			Nodes:   map[int32][]string{config.Node: union(hostsOf(config), config.AllowedHosts)},
			Clients: []string{securitycmd.Administrator},
		},
	}
	if err := issuer.Refresh(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { // ends at stop
		for failing := false; sleep.For(ctx, certs.RefreshInterval) == nil; {
			err := issuer.Refresh()
			if err != nil && !failing {
				config.Logger.Warn("cannot renew the pod's certificates", "error", err)
			}
			failing = err != nil
		}
	})
	return func() {
		cancel()
		running.Wait()
	}, nil
}
