package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

// Finding is a fact that an operator should know, with a suggested action.
type Finding struct {
	// Bad findings are faults. The others are advice.
	Bad  bool   `json:"fault"`
	What string `json:"what"`
	// Do is the advice, with the command that carries it out.
	Do string `json:"do,omitempty"`
	// Advice is Do without the command, and Action is that command. Both may be empty.
	Advice string `json:"-"`
	Action Action `json:"-"`
	// Step is the next thing to do or to look at, and Of is its node or topic. Both may be empty.
	Step Step   `json:"-"`
	Of   string `json:"-"`
}

// Step is a response to a finding for which the console has a page.
type Step string

// The values of Step.
const (
	RemoveNode     Step = "remove node"
	ResumeMoves    Step = "resume"
	AddReplicas    Step = "replicas"
	LowerRetention Step = "retention"
	ShowPartitions Step = "partitions"
	ShowNodes      Step = "nodes"
	ShowMoves      Step = "moves"
)

// Action is a subcommand of chronik with its arguments. Further commands may follow "&&" or "|".
type Action []string

// String returns the action as a command for a terminal.
func (a Action) String() string {
	if len(a) == 0 {
		return ""
	}
	return "chronik " + strings.Join(a, " ")
}

// then adds a subcommand that runs if the action succeeds.
func (a Action) then(next ...string) Action {
	if len(a) == 0 {
		return next
	}
	return slices.Concat(a, Action{"&&", "chronik"}, next)
}

// WithFlags returns the finding with flags added to each command of its action.
func (f Finding) WithFlags(flags []string) Finding {
	if len(f.Action) == 0 {
		return f
	}
	var with Action
	for _, word := range f.Action {
		if word == "&&" || word == "|" {
			with = append(with, flags...)
		}
		with = append(with, word)
	}
	f.Action = append(with, flags...)
	f.Do = strings.TrimSpace(f.Advice + " " + f.Action.String())
	return f
}

// checker collects findings.
type checker struct{ found []Finding }

// bad adds a fault, and note a remark.
func (j *checker) bad(do suggestion, what string, args ...any) {
	j.add(true, do, fmt.Sprintf(what, args...))
}
func (j *checker) note(do suggestion, what string, args ...any) {
	j.add(false, do, fmt.Sprintf(what, args...))
}

func (j *checker) add(bad bool, do suggestion, what string) {
	text := strings.TrimSpace(do.advice + " " + do.action.String())
	j.found = append(j.found, Finding{Bad: bad, What: what, Do: text, Advice: do.advice, Action: do.action, Step: do.step, Of: do.of})
}

// suggestion is an action or advice that solves the problem of a finding.
type suggestion struct {
	advice string
	action Action
	step   Step
	of     string
}

// forPartitions returns a suggestion that links to the partitions page of the first partition's topic.
func forPartitions(advice string, partitions client.Named) suggestion {
	topic := partitions[0][:strings.LastIndexByte(partitions[0], '-')]
	return suggestion{advice: advice, step: ShowPartitions, of: topic}
}

// forDisk returns a suggestion that links to the retention settings of the largest topic on a node's disk.
func (o *Overview) forDisk(advice string, node int32) suggestion {
	if topic := o.largest(node); topic != "" {
		return suggestion{advice: advice + " The largest topic there is " + topic + ".", step: LowerRetention, of: topic}
	}
	return suggestion{advice: advice, step: ShowNodes}
}

// Report is the answer of chronik cluster status.
type Report struct {
	Cluster         string         `json:"cluster"`
	Healthy         bool           `json:"healthy"`
	Nodes           []*Node        `json:"nodes"`
	Partitions      int            `json:"partitions"`
	Leaderless      int            `json:"leaderless"`
	UnderReplicated int            `json:"under_replicated"`
	Moving          int            `json:"moving"`
	Findings        []Finding      `json:"findings"`
	Bucket          *client.Bucket `json:"bucket,omitempty"`
	Links           []client.Link  `json:"links,omitempty"`
}

// nearlyFull is the disk usage, in percent, that counts as a fault. Below it, partitions are moved away if
// another node has capacity.
const nearlyFull = 90

// freeSpace is the advice for a full disk.
const freeSpace = "Lower the retention of topics (chronik topic alter TOPIC --set retention.bytes=64MiB --set " +
	"segment.bytes=16MiB --execute leaves 64 MiB in each partition), delete topics, or enlarge the disk. If a topic " +
	"policy refuses that, its message has the chronik policy command that allows it. Never delete files by hand."

// Report evaluates the health of the cluster.
func (o *Overview) Report() *Report {
	r := &Report{Cluster: o.cluster, Nodes: o.nodes, Moving: len(o.Moving), Findings: []Finding{}}
	j := &checker{found: r.Findings}
	c := o.census(-1)
	up := len(o.ids(true))
	r.Partitions = c.partitions
	r.Leaderless = c.withoutLeader()
	r.UnderReplicated = len(c.lacking.names)
	for _, n := range o.nodes {
		if n.Up {
			o.checkReplicaFaults(j, n)
		} else if claim, waits := o.Claim(n.ID); waits {
			checkClaim(j, claim)
		} else if n.CutOff {
			checkPartitioned(j, n)
		} else {
			o.checkDown(j, c, n)
		}
	}
	o.checkExpiries(j)
	o.checkDegraded(j)
	o.checkClocks(j)
	o.checkSigningKeys(j)
	o.checkLeaderless(j, c)
	c.checkUnderReplicated(j)
	if what := o.damage(); what != "" {
		j.bad(suggestion{advice: damageAdvice, step: ShowNodes}, "%s", what)
	}
	o.checkDisks(j)
	o.checkBudgets(j)
	o.checkRebalances(j)
	o.checkNotes(j)
	r.Bucket = o.bucket
	checkBucket(r.Bucket, j)
	r.Links = o.links
	for _, l := range r.Links {
		checkLink(l, j)
	}
	o.checkVersions(j)
	o.checkRacks(j)
	o.checkRackLosses(j)
	o.agreement.checkListeners(j)
	o.agreement.checkConfigs(j, o.nodes)
	if n := len(o.quorum); n == 2 || n > 0 && n < min(3, up) {
		advice := "Add nodes: the quorum grows to three voters automatically when a third node joins."
		if len(o.takers()) >= 3 {
			advice = "More nodes become voters within seconds."
		}
		j.note(suggestion{advice: advice}, "the metadata quorum has %d voters, so nothing can be created or changed while "+
			"one of them is down", n)
	}
	if o.headless {
		o.checkMetadataLeader(j)
	}
	for _, n := range o.nodes {
		if changes := o.undecided[n.ID]; changes != "" {
			j.note(suggestion{advice: "That is decided when the metadata has a leader again."},
				"node %d has changes in its log that may still take effect, although their clients received a timeout: %s", n.ID, changes)
		}
	}
	if slices.Contains(o.quorum, removedNode) {
		j.note(suggestion{advice: "Wait before you stop another node:", action: Action{"cluster", "restart-ready", "--wait"}}, removedVoter)
	}
	if lagging := without(o.lagging, append(o.unhealthy(), removedNode)); len(lagging) > 0 {
		j.bad(suggestion{advice: "Look at the logs of these nodes."}, "nodes %s lag behind the metadata log", client.List(lagging))
	}
	o.checkReplicationFactor(j, c.few)
	if o.Partial {
		j.note(suggestion{advice: "An administrator can allow that: chronik acl allow USER describe --topic '*'"},
			"topics that you may not describe were not checked")
	}
	if o.ProxyMode() {
		j.note(suggestion{}, "%v", ErrProxyMode)
	}
	if o.Paused {
		j.note(suggestion{action: Action{"cluster", "balance", "--resume"}, step: ResumeMoves}, "automatic partition balancing is paused")
	}
	o.checkCarelessClients(j)
	o.checkMoves(j)
	o.checkRebuilds(j)
	r.Findings = append(j.found, o.queues...)
	r.Healthy = !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Bad })
	return r
}

// full returns a message if the node's disk is full, otherwise "". A node with a full disk refuses
// records from producers.
func (n *Node) full() string {
	if n.DiskSize <= 0 || n.DiskFree >= config.DiskReserve {
		return ""
	}
	return fmt.Sprintf("the disk of node %d is full (%s free), so the node rejects produce requests", n.ID, client.Size(n.DiskFree))
}

func (o *Overview) checkDisks(j *checker) {
	if len(o.silent) > 0 {
		j.note(suggestion{advice: "Look at the logs of these nodes.", step: ShowNodes},
			"the disks of nodes %s were not checked: the nodes do not report them", client.List(o.silent))
	}
	for _, n := range o.nodes {
		if what := n.full(); what != "" {
			j.bad(o.forDisk(freeSpace, n.ID), "%s", what)
			continue
		}
		full := (&placement.Node{DiskSize: n.DiskSize, DiskFree: n.DiskFree}).Full()
		if full < placement.FullMark {
			continue
		}
		say := j.note
		if full >= nearlyFull {
			say = j.bad
		}
		advice := "Add nodes or disk space, or lower the retention of topics."
		if len(o.nodes) > 1 && !o.Paused {
			advice = "Partitions move away if a node without them has space. Otherwise add nodes or disk space, or lower the retention of topics."
		}
		say(o.forDisk(advice, n.ID), "the disk of node %d is %d%% full", n.ID, full)
	}
}

// checkRacks reports nodes that have no rack while others do, because each of them then counts as a rack of its
// own. It also reports preferred leader racks that no node has.
func (o *Overview) checkRacks(j *checker) {
	for _, rack := range o.health.UnknownRacks {
		j.note(suggestion{advice: "Correct leader.racks or default.leader.racks, which list the nodes' --rack with commas.", step: ShowNodes},
			"leaders should be in the rack %.100q, which no node has", rack)
	}
	var without []int32
	for _, n := range o.nodes {
		if n.Up && n.Rack == "" {
			without = append(without, n.ID)
		}
	}
	if len(without) > 0 && slices.ContainsFunc(o.nodes, func(n *Node) bool { return n.Rack != "" }) {
		j.note(suggestion{advice: "Start them with --rack, or all nodes without.", step: ShowNodes}, "nodes %s have no rack, and others do", client.List(without))
	}
}

func (o *Overview) checkVersions(j *checker) {
	if len(o.noConfigs) > 0 {
		j.note(suggestion{advice: "Look at the logs of these nodes.", step: ShowNodes},
			"the versions and configs of nodes %s were not checked: the nodes do not report them", client.List(o.noConfigs))
	}
	var versions []string
	for _, n := range o.nodes {
		if n.Healthy() && !slices.Contains(o.noConfigs, n.ID) && !slices.Contains(versions, n.Version) {
			versions = append(versions, n.Version)
		}
	}
	if len(versions) > 1 {
		for i := range versions {
			versions[i] = client.OrDash(versions[i])
		}
		j.note(suggestion{advice: "Finish the upgrade: new features wait until all nodes run the same release.", step: ShowNodes},
			"the nodes run different versions: %s", strings.Join(versions, ", "))
	}
}
