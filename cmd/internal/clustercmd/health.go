package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

const (
	// healthEvery is the interval between the checks of --wait.
	healthEvery = 250 * time.Millisecond
	// healthTimeout bounds one request. A node needs about a second if another one hangs.
	healthTimeout = 5 * time.Second
	// healthHeadStart is how long a node has to respond before the next one is asked too.
	healthHeadStart = time.Second
)

// A healthReport is the part of /v1/cluster/health that is printed, and the verdict on it.
type healthReport struct {
	Safe         bool   `json:"safe"`
	WaitsFor     string `json:"waitsFor,omitempty"`
	Status       string `json:"status"`
	Summary      string `json:"summary"`
	NextStep     string `json:"nextStep,omitempty"`
	FeatureLevel uint32 `json:"featureLevel"`
	Nodes        []struct {
		Node      int32    `json:"node"`
		State     string   `json:"state"`
		Role      string   `json:"role,omitempty"`
		Version   string   `json:"version,omitempty"`
		HeldLevel uint32   `json:"heldLevel,omitempty"`
		Problem   string   `json:"problem,omitempty"`
		Warnings  []string `json:"warnings,omitempty"`
		distance
	} `json:"nodes"`
	Shards []struct {
		Shard  int     `json:"shard"`
		Leader int32   `json:"leader"`
		InSync []int32 `json:"inSync"`
	} `json:"shards"`
}

// A distance says how far a node is from the leaders. A field is nil if the cluster does not know it.
type distance struct {
	RoundTrip *float64 `json:"roundTripSeconds,omitempty"`
	Lag       *float64 `json:"lagSeconds,omitempty"`
}

// formatSeconds returns a cell such as "60ms".
func formatSeconds(seconds *float64) string {
	if seconds == nil {
		return "-"
	}
	d := time.Duration(*seconds * float64(time.Second))
	if d >= time.Second {
		return d.Round(100 * time.Millisecond).String()
	}
	return fmt.Sprint(d.Round(time.Millisecond).Milliseconds(), "ms")
}

type clusterHealth struct {
	*cli.Globals
	wait    bool
	timeout time.Duration
}

func newClusterHealth(g *cli.Globals) *cobra.Command {
	c := &clusterHealth{Globals: g}
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether it is safe to restart the next node",
		Long: `Check that every node is ready, has no expired certificate and has found its
tier and its backup, if any, and that every shard has a leader and is in sync on
all nodes. Only then is the exit status 0. Problems that a restart does not make
worse, such as a drained node, are shown but do not count.`,
		Example: `  stela cluster health --http n1:9644,n2:9644,n3:9644
  systemctl restart stela && stela cluster health --wait --timeout 10m`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context()) },
	}
	cmd.Flags().BoolVar(&c.wait, "wait", false, "check again until it is safe or --timeout has passed")
	cmd.Flags().DurationVar(&c.timeout, "timeout", 5*time.Minute, "how long to wait; 0 for no limit")
	return cmd
}

func (c *clusterHealth) run(ctx context.Context) error {
	if c.timeout < 0 {
		return command.Usagef("--timeout is negative; give a duration such as 10m, or 0 for no limit")
	}
	api, err := c.NodeAPI()
	if err != nil {
		return err
	}
	defer api.Close()
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("still not safe after %v", c.timeout))
		defer cancel()
	}
	report, err := checkHealth(ctx, api)
	for started, said := time.Now(), ""; c.wait && err != nil && !cli.IsRejectedLogin(err); {
		if reason := command.OneLine(err.Error()); reason != said && time.Since(started) >= cli.ProgressAfter {
			said = reason
			fmt.Fprintf(c.Err, "waiting: %s\n", reason)
		}
		select {
		case <-ctx.Done():
		case <-time.After(healthEvery):
		}
		next, nextErr := checkHealth(ctx, api)
		if nextErr != nil && ctx.Err() != nil { // The check before this one knows the real reason.
			err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
			break
		}
		report, err = next, nextErr
	}
	if report == nil {
		return err
	}
	if err != nil {
		err = command.WithHint(err, "do not stop another node yet")
	}
	return cmp.Or(c.Print(report, report.tables()...), err)
}

// checkHealth returns the report of the first node that has one, and an error unless it is safe.
func checkHealth(ctx context.Context, api *cli.NodeAPI) (*healthReport, error) {
	report, err := fetchHealth(ctx, api)
	if err != nil {
		return nil, err
	}
	if err = report.obstacle(); err != nil {
		report.WaitsFor = err.Error()
	}
	report.Safe = err == nil
	return report, err
}

// fetchHealth asks the nodes in their order. It does not wait long for one before it also asks the next,
// because the report is needed most when the first addresses are silent.
func fetchHealth(ctx context.Context, api *cli.NodeAPI) (*healthReport, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type response struct {
		report *healthReport
		err    error
	}
	responses := make(chan response, len(api.Named))
	ask := func(address string) {
		limited, cancel := context.WithTimeout(ctx, healthTimeout)
		defer cancel()
		report := &healthReport{}
		_, err := api.GetJSON(limited, address, "/v1/cluster/health", report)
		responses <- response{report, err}
	}
	var failure error
	for unasked, failed := api.Named, 0; failed < len(api.Named); {
		var headStart <-chan time.Time
		if len(unasked) > 0 {
			go ask(unasked[0]) // ends with ctx
			unasked, headStart = unasked[1:], time.After(healthHeadStart)
		}
		select {
		case <-headStart:
		case r := <-responses:
			if r.err == nil || cli.IsRejectedLogin(r.err) {
				return r.report, r.err
			}
			// A node's own error tells more than a failed connection.
			if failed++; failure == nil || cli.HTTPStatus(failure) == 0 && cli.HTTPStatus(r.err) != 0 {
				failure = r.err
			}
		}
	}
	return nil, failure
}

// obstacle returns why no node may be stopped now, or nil. It ignores the summary, which also
// reports problems that do not matter here and names only one of them.
func (r *healthReport) obstacle() error {
	if len(r.Nodes) == 0 || len(r.Shards) == 0 {
		return errors.New("the cluster is not formed yet")
	}
	for _, n := range r.Nodes {
		if n.State != "ready" {
			return fmt.Errorf("node %d is %s (%s)", n.Node, n.State, cmp.Or(n.Problem, "no reason given"))
		}
		if n.Problem != "" {
			return fmt.Errorf("node %d is ready, but %s", n.Node, n.Problem)
		}
	}
	for _, s := range r.Shards {
		if s.Leader < 0 {
			return fmt.Errorf("shard %d has no leader", s.Shard)
		}
		for _, n := range r.Nodes {
			if !slices.Contains(s.InSync, n.Node) {
				return fmt.Errorf("node %d is not in sync in shard %d", n.Node, s.Shard)
			}
		}
	}
	return nil
}

func (r *healthReport) tables() []*command.Table {
	head := &command.Table{}
	head.Add("safe", r.Safe)
	head.Add("status", r.Status)
	head.Add("summary", r.Summary)
	if r.NextStep != "" {
		head.Add("next step", r.NextStep)
	}
	addLevel(head, r.FeatureLevel, r.holders())
	rows := &command.Table{Header: []string{"NODE", "STATE", "ROLE", "VERSION", "IN-SYNC", "ROUND-TRIP", "LAG", "PROBLEM"}}
	for _, n := range r.Nodes {
		inSync := 0
		for _, s := range r.Shards {
			if slices.Contains(s.InSync, n.Node) {
				inSync++
			}
		}
		problems := slices.DeleteFunc(append([]string{n.Problem}, n.Warnings...), func(text string) bool { return text == "" })
		rows.Add(n.Node, n.State, cmp.Or(n.Role, "-"), cmp.Or(n.Version, "-"), fmt.Sprintf("%d/%d", inSync, len(r.Shards)),
			formatSeconds(n.RoundTrip), formatSeconds(n.Lag), cmp.Or(strings.Join(problems, "; "), "-"))
	}
	return []*command.Table{head, rows}
}

// holders returns the nodes whose flag keeps the feature level where it is.
func (r *healthReport) holders() (nodes []int32) {
	for _, n := range r.Nodes {
		if n.HeldLevel != 0 && n.HeldLevel <= r.FeatureLevel {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}

// addLevel adds a row with the feature level.
func addLevel(t *command.Table, level uint32, holders []int32) {
	text := fmt.Sprint(level)
	if level == 0 { // The node has no metadata yet.
		text = "unknown"
	}
	if len(holders) > 0 {
		var names []string
		for _, node := range holders {
			names = append(names, fmt.Sprint("node ", node))
		}
		text += ", held by --hold-feature-level on " + strings.Join(names, ", ")
	}
	t.Add("feature level", text)
}
