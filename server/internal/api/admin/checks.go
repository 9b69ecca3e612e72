package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/members"
)

// observations are all that a diagnosis depends on.
type observations struct {
	nodes           []Report
	shards          []ShardHealth
	racks           []string // of each node
	leaderRacks     []string
	advice          Diagnosis // from Setup.Advice, without a status
	retentionPaused bool
	demanding       []string // the topics whose min.insync.replicas exceeds the number of nodes, sorted
}

// A check looks for one kind of problem. The health has no other source of problems, and the metrics have
// a series for each check, so a new check raises an alert without further work.
type check struct {
	name   string                            // the label of its series, which operators use in their rules
	status string                            // of a cluster that has the problem
	find   func() (summary, nextStep string) // The summary is "" without the problem.
}

// checks lists the most serious problem first. Wrong flags rank high, because they cause other
// problems or expose the data, and do not pass by themselves.
func (o *observations) checks() []check {
	all := []check{
		{"wrong-setup", Degraded, func() (string, string) { return o.advice.Summary, o.advice.NextStep }},
		{"certificate-expired", Unavailable, o.findExpiredCertificate},
		{"no-majority", Unavailable, o.findLostMajority},
		{"no-leader", Unavailable, o.findLeaderlessShard},
		{"not-writable", Unavailable, o.findFullLog},
		{"more-open", Degraded, o.findOpenNode},
		{"unreachable", Degraded, o.findUnreachableNodes},
	}
	for _, c := range nodeChecks {
		all = append(all, check{c.name, Degraded, func() (string, string) { return o.findNodes(c.problem, c.nextStep) }})
	}
	return append(all,
		check{"too-few-nodes", Degraded, o.findDemandingTopics},
		check{"retention-paused", Degraded, o.findPausedRetention},
		// The status stays, because scripts wait for it between restarts, and a delay may last for months.
		check{"delays-hold-records", Healthy, o.findDelayedHolds},
		// The cluster works as well as before, and the leaders return by themselves.
		check{"leaders-away", Healthy, o.findLeaderOutsideRacks},
		// The status stays, because scripts wait for it between restarts, and some sites have only two racks.
		check{"crowded-rack", Healthy, o.findCrowdedRack},
		// The setting may well be harmless, and an operator who has checked it could not end the warning.
		check{"tier-unchecked", Healthy, o.findUncheckedBucket},
	)
}

// diagnose runs all checks, so that one problem does not hide another from the alerts.
func (o *observations) diagnose() (d Diagnosis, problems map[string]bool) {
	problems = map[string]bool{}
	for _, c := range o.checks() {
		summary, nextStep := c.find()
		problems[c.name] = problems[c.name] || summary != ""
		switch {
		case summary == "":
		case d.Summary == "":
			d = Diagnosis{c.status, summary, nextStep}
		case c.status == Unavailable:
			d.Status = Unavailable
		}
	}
	if d.Summary == "" {
		d = Diagnosis{Status: Healthy, Summary: o.describeReadiness() + "."}
	}
	return d, problems
}

// warnings returns the most serious problem of each part of a node, except for what its state and its role say.
func (o *observations) warnings(n *Report) (all []string) {
	reported := map[string]bool{}
	for _, c := range nodeChecks {
		if slices.Contains([]string{"not-ready", "joining", "leaving", "drained"}, c.name) {
			continue
		}
		part, _, _ := strings.Cut(c.name, "-")
		if problem := c.problem(n, o); problem != "" && !reported[part] {
			all, reported[part] = append(all, problem), true
		}
	}
	if n.certificate.urgency == certificateShortLived {
		all = append(all, n.certificate.problem)
	}
	return all
}

// findNodes describes each cause of a problem once. It names all nodes that have the problem, so that a cause
// which they share does not look like one node's fault.
func (o *observations) findNodes(describe func(*Report, *observations) string, advice string) (summary, nextStep string) {
	var sentences, others []string
	described := map[string]bool{}
	for i, n := range o.nodes {
		problem := describe(&o.nodes[i], o)
		if problem == "" {
			continue
		}
		if len(sentences) > 0 {
			others = append(others, strconv.Itoa(int(n.Node)))
		}
		if !described[problem] {
			sentences, described[problem] = append(sentences, fmt.Sprintf("Node %d %s.", n.Node, problem)), true
		}
	}
	summary = strings.Join(sentences, " ")
	switch last := len(others) - 1; last {
	case -1:
		return summary, advice
	case 0:
		return summary, advice + " Node " + others[0] + " has this kind of problem too."
	default:
		return summary, advice + " Nodes " + strings.Join(others[:last], ", ") + " and " + others[last] + " have this kind of problem too."
	}
}

func (o *observations) describeReadiness() string {
	if len(o.nodes) == 1 {
		return "The node is ready"
	}
	return fmt.Sprintf("All %d nodes are ready and in sync", len(o.nodes))
}

func (r *Report) isSettledVoter() bool {
	return !r.isOutsider && r.Change.State != members.Joining && r.Change.State != members.Leaving
}

// describeUnreachable returns the start of a sentence, or "" if there is no such node. It describes
// either the members or the outsiders, because an outsider must not start with the directory that it has.
func (o *observations) describeUnreachable(outsiders bool) (clause, nextStep string) {
	var down []string
	for _, n := range o.nodes {
		if n.State == NodeUnreachable && n.isOutsider == outsiders {
			down = append(down, strconv.Itoa(int(n.Node)))
		}
	}
	switch last := len(down) - 1; last {
	case -1:
		return "", ""
	case 0:
		return "Node " + down[0] + " is unreachable", "Start it again, or check the network between the nodes."
	default:
		return "Nodes " + strings.Join(down[:last], ", ") + " and " + down[last] + " are unreachable", "Start them again, or check the network between the nodes."
	}
}

func (o *observations) findLostMajority() (summary, nextStep string) {
	voters, missing := 0, 0
	for _, n := range o.nodes {
		if n.isSettledVoter() {
			if voters++; n.State == NodeUnreachable {
				missing++
			}
		}
	}
	clause, nextStep := o.describeUnreachable(false)
	nextStep += " If they are lost with their disks or their region, see 'stela recover --help'."
	return when(missing > 0 && 2*missing >= voters, clause+", so this node has no majority and takes no writes."), nextStep
}

func (o *observations) findUnreachableNodes() (summary, nextStep string) {
	clause, nextStep := o.describeUnreachable(false)
	if clause == "" {
		clause, _ = o.describeUnreachable(true)
		nextStep = "Start each such node with an empty directory, since one from before a recovery or a restore belongs to another cluster. " +
			"Keep the old data, because it may have writes that this cluster lacks; 'stela salvage --set-aside' exports them and makes room. " +
			"To do without a node, run 'stela cluster remove'."
	} else if i := slices.IndexFunc(o.nodes, func(n Report) bool { return n.State == NodeUnreachable && n.Change.State == members.Joining }); i >= 0 {
		nextStep += fmt.Sprintf(" To cancel the join, run 'stela cluster remove %d'.", o.nodes[i].Node)
	}
	return when(clause != "", clause+", and the other nodes serve all partitions."), nextStep
}

func (o *observations) findLeaderlessShard() (summary, nextStep string) {
	for _, s := range o.shards {
		if s.Leader < 0 {
			return fmt.Sprintf("Shard %d has no leader, so its writes wait.", s.Shard), "An election takes about two --heartbeat timeouts, a second by default. If this lasts, read the logs of the nodes."
		}
	}
	return "", ""
}

func (o *observations) findFullLog() (summary, nextStep string) {
	for _, n := range o.nodes {
		if strings.HasPrefix(n.Problem, "log is not writable") && n.isSettledVoter() {
			return fmt.Sprintf("Node %d rejects writes: %s.", n.Node, n.Problem), adviseOnSpace(o.nodes)
		}
	}
	return "", ""
}

// findDemandingTopics finds what a recovery leaves behind, since no node is missing afterwards.
func (o *observations) findDemandingTopics() (summary, nextStep string) {
	if len(o.demanding) == 0 {
		return "", ""
	}
	summary = fmt.Sprintf("Topic %q rejects writes, because its min.insync.replicas exceeds the number of nodes.", o.demanding[0])
	if len(o.demanding) > 1 {
		summary += fmt.Sprintf(" In all, %d topics have this problem.", len(o.demanding))
	}
	return summary, "Add nodes, or lower min.insync.replicas for the topic or for the cluster."
}

func (o *observations) findPausedRetention() (summary, nextStep string) {
	return when(o.retentionPaused, "Retention is paused, so no records expire."), "Run 'stela cluster config set log.retention.paused=false'."
}

func (o *observations) findDelayedHolds() (summary, nextStep string) {
	for _, n := range o.nodes {
		if n.HeldRecords != n.OverdueRecords {
			return o.describeReadiness() + ", but retention waits for delayed jobs of " + n.HeldRecords + ".",
				"Send those jobs to a separate topic and cancel them here, or raise the topic's retention."
		}
	}
	return "", ""
}

func (o *observations) findUncheckedBucket() (summary, nextStep string) {
	for _, n := range o.nodes {
		if n.TierUnchecked != "" {
			return o.describeReadiness() + ", but " + n.TierUnchecked + ".", "Make sure that the tier's bucket neither deletes nor archives objects, and keeps no deleted ones."
		}
	}
	return "", ""
}
