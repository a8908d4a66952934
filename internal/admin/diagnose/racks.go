package diagnose

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/quorum"
)

// usersOfTopic names what stops with a partition of an internal topic.
var usersOfTopic = map[string]string{
	metadata.OffsetsTopic:     "consumer groups",
	metadata.TransactionTopic: "transactions",
	metadata.SchemasTopic:     "the schema registry",
}

// describeLoss says what the loss of a rack would stop. The result is empty if the cluster would survive it.
func describeLoss(l adminapi.RackLoss) string {
	var stopped []string
	if l.Metadata {
		stopped = append(stopped, "the metadata quorum (all admin changes, and all clients that need authentication or ACLs)")
	}
	if l.Partitions > 0 {
		stopped = append(stopped, describeLostPartitions(l))
	}

	if len(stopped) == 0 {
		return ""
	}
	if l.Rack == "" {
		return "nodes without a rack may share a zone with other nodes, and its loss would stop " + strings.Join(stopped, " and ")
	}
	return fmt.Sprintf("the loss of rack %q would stop %s", l.Rack, strings.Join(stopped, " and "))
}

func describeLostPartitions(l adminapi.RackLoss) string {
	var topics []string
	for _, name := range l.Topics {
		if users := usersOfTopic[name]; users != "" {
			name += " (" + users + ")"
		}
		topics = append(topics, name)
	}

	count := fmt.Sprintf("%d partitions", l.Partitions)
	lead := ", including some of "
	if l.Partitions == 1 {
		count = "1 partition"
		lead = " of "
	}
	if len(topics) == 0 {
		return count
	}
	return count + lead + strings.Join(topics, ", ")
}

// RackDependencies returns the notes of the report about racks that the cluster can't do without.
func (o *Overview) RackDependencies() []Finding {
	j := &checker{}
	o.checkRackLosses(j)
	return j.found
}

// checkRackLosses adds a note for each rack that the cluster can't do without. A cluster in a single rack, or
// in none, gets them only if the operator requires it to survive the loss of a rack.
func (o *Overview) checkRackLosses(j *checker) {
	racks := o.health.Racks
	if racks == nil || len(racks.Losses) < 2 && !racks.Required {
		return
	}

	losses := racks.Losses
	if racks.Unlabelled != nil {
		losses = append(slices.Clip(losses), *racks.Unlabelled)
	}
	for _, l := range losses {
		if what := describeLoss(l); what != "" {
			j.note(o.forRackLoss(l), "%s", what)
		}
	}
}

// forRackLoss suggests how to make the cluster independent of a rack.
func (o *Overview) forRackLoss(l adminapi.RackLoss) suggestion {
	usable := map[string]bool{}
	for _, n := range o.nodes {
		if n.Up && !n.Draining && n.Rack != "" {
			usable[n.Rack] = true
		}
	}

	switch {
	case l.Rack == "":
		return suggestion{advice: "Start each node with its zone as --rack, or set zones.fromNodes in the Helm chart.", step: ShowNodes}
	case len(usable) < quorum.FewestRacks:
		return suggestion{advice: "Start or add nodes, so that three racks have running nodes that are not drained.", step: ShowNodes}
	case l.Partitions == 0:
		return suggestion{advice: "The voters are spread over the racks within seconds, while all of them are running.", step: ShowNodes}
	case o.Paused:
		return suggestion{advice: "Let the balancer spread the replicas:", action: Action{"cluster", "balance", "--resume"}, step: ResumeMoves}
	case o.placement.RackWaitMillis > 0:
		wait := remainingWait(time.Duration(o.placement.RackWaitMillis) * time.Millisecond)
		return suggestion{
			advice: "The balancer waits until the rack labels have stopped changing" + wait + ". Then it spreads the replicas:",
			action: Action{"cluster", "balance", "--postponed"}, step: ShowMoves,
		}
	}
	return suggestion{
		advice: "No rack may have half of a partition's replicas. Reassign the partitions that the balancer does not plan to move:",
		action: Action{"cluster", "balance"}, step: ShowMoves,
	}
}

var errRacksUnknown = errors.New("a rack can be checked only if you may describe the cluster")

// RackStoppable is like Stoppable, for stopping all nodes of a rack at once. Every node must be running.
func (o *Overview) RackStoppable(rack string) (reason string, remarks []string, err error) {
	loss, err := o.lossOf(rack)
	if err != nil {
		return "", nil, err
	}

	reason, remarks, err = o.Stoppable(-1)
	if reason != "" || err != nil {
		return reason, nil, err
	}

	for _, n := range o.nodes {
		isDegraded := n.Degraded != nil && n.Degraded.ProbationMillis == 0
		if isDegraded && n.Rack != rack {
			return fmt.Sprintf("node %d is degraded", n.ID), nil, nil
		}
		if n.Rack == rack {
			if why, _ := o.keysAgainstStopping(n.ID); why != "" {
				return why, nil, nil
			}
		}
	}
	if what := describeLoss(loss); what != "" {
		return what, nil, nil
	}
	if !slices.Equal(slices.Sorted(slices.Values(o.quorum)), o.health.Racks.Voters) {
		return "the voters of the metadata quorum are changing", nil, nil
	}
	return "", remarks, nil
}

// lossOf returns what the loss of a rack would stop. It fails if waiting can't make the rack safe to stop.
func (o *Overview) lossOf(rack string) (adminapi.RackLoss, error) {
	if o.health.Racks == nil {
		return adminapi.RackLoss{}, errRacksUnknown
	}
	if o.ProxyMode() {
		return adminapi.RackLoss{}, ErrProxyMode
	}

	losses := o.health.Racks.Losses
	i := slices.IndexFunc(losses, func(l adminapi.RackLoss) bool { return l.Rack == rack })
	if i < 0 {
		return adminapi.RackLoss{}, fmt.Errorf("no node is in the rack %q: chronik cluster status lists the racks", rack)
	}

	what := describeLoss(losses[i])
	if what != "" && len(losses) < quorum.FewestRacks {
		return adminapi.RackLoss{}, fmt.Errorf("%s: with fewer than three racks, restart one node at a time", what)
	}
	return losses[i], nil
}
