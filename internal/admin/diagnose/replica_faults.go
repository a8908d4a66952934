package diagnose

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// replicaFaults holds the nodes' reports about their failed replicas.
type replicaFaults struct {
	// byNode has an entry for each node that reports replica faults. Kafka does not.
	byNode map[int32][]adminapi.Trouble
	causes map[replicaOn]adminapi.Cause
}

type replicaOn struct {
	node      int32
	topic     string
	partition int32
}

// recovering reports whether the recovery of some partition is pending.
func (t *replicaFaults) recovering() bool {
	for _, cause := range t.causes {
		if cause == adminapi.Recovering {
			return true
		}
	}
	return false
}

// add stores the replica faults from a node's DescribeLogDirs response.
func (t *replicaFaults) add(node int32, resp *kmsg.DescribeLogDirsResponse) {
	all, err := adminapi.Get[[]adminapi.Trouble](&resp.UnknownTags, adminapi.TroublesTag)
	if err != nil {
		return
	}
	if t.byNode == nil {
		t.byNode = map[int32][]adminapi.Trouble{}
		t.causes = map[replicaOn]adminapi.Cause{}
	}
	t.byNode[node] = all
	for _, trouble := range all {
		for _, index := range trouble.Partitions {
			t.causes[replicaOn{node, trouble.Topic, index}] = trouble.Cause
		}
	}
}

// voteless lists the nodes whose replicas can't vote in a partition's Raft group, by reason.
type voteless struct {
	down   []int32
	closed []int32 // the replica returns once its node can open it
	lost   []int32 // the replica is lost or can't be trusted, and does not return
}

func (v voteless) all() []int32 { return slices.Concat(v.down, v.closed, v.lost) }

// voteless returns those of the given nodes whose replica of a partition can't vote.
func (o *Overview) voteless(topic string, partition int32, nodes []int32) (v voteless) {
	for _, id := range nodes {
		n := o.node(id)
		cause := o.replicaFaults.causes[replicaOn{id, topic, partition}]
		switch {
		case n == nil || !n.Up:
			v.down = append(v.down, id)
		case cause == adminapi.NoMemory, cause == adminapi.Forbidden, cause == adminapi.Unopened:
			v.closed = append(v.closed, id)
		case cause == adminapi.Fenced, cause == adminapi.Refilled:
			v.lost = append(v.lost, id)
		}
	}
	return v
}

// isChronik reports whether the running nodes are Chronik's. Kafka needs other advice for lost replicas and disks.
func (o *Overview) isChronik() bool {
	return !slices.ContainsFunc(o.nodes, func(n *Node) bool {
		_, tells := o.replicaFaults.byNode[n.ID]
		return n.Healthy() && !tells && !o.Silent(n.ID)
	})
}

// checkReplicaFaults adds a fault for each cause that must be fixed on a node.
func (o *Overview) checkReplicaFaults(j *checker, n *Node) {
	for _, cause := range []adminapi.Cause{adminapi.NoMemory, adminapi.Forbidden, adminapi.Unopened, adminapi.Fenced, adminapi.Recovering} {
		var names client.Named
		var one adminapi.Trouble
		for _, t := range o.replicaFaults.byNode[n.ID] {
			if t.Cause == cause && o.topic(t.Topic) != nil {
				for _, index := range t.Partitions {
					names = append(names, client.PartitionName(t.Topic, index))
					one = t
				}
			}
		}
		if len(names) == 0 {
			continue
		}
		names.UsersFirst()
		say := func(advice, what string) {
			what = fmt.Sprintf("node %d %s %s", n.ID, what, names)
			if one.Detail != "" {
				what += " (" + one.Detail + ")"
			}
			j.bad(forPartitions(advice, names), "%s", what)
		}
		switch {
		case cause == adminapi.NoMemory:
			say("Restart it with more memory (--memory-limit), or delete topics.", "has no memory to open")
		case cause == adminapi.Forbidden:
			say(fmt.Sprintf("Its files must belong to its user. Run this as root on its machine, and restart it: chown -R %d %s && chmod -R u+rwX %[2]s",
				one.User, client.Quoted(n.dir+"/topics/")), "may not open")
		case cause == adminapi.Unopened && n.full() != "":
			say("It tries again once its disk has space.", "can't open")
		case cause == adminapi.Unopened:
			say("Remove the cause, and restart the node.", "can't open")
		case cause == adminapi.Fenced:
			say("Check its disk. A corrupt replica is replaced automatically while the others are a majority. If this "+
				"persists, look for \"replica fenced\" in the node's log, and restart it.",
				"can't trust its replicas of")
		default:
			say("They accept no writes until then. It needs leaders for the internal topics, and the records in object "+
				"storage if that is configured.", "has not finished the recovery of")
		}
	}
	o.checkDeadLetters(j, n)
}

// maxDeadLetterReasons is how many causes of blocked dead-letter writes are reported separately for a node. The
// remaining causes share one finding.
const maxDeadLetterReasons = 5

// checkDeadLetters adds a fault for each reason for which a node can't write dead letters.
func (o *Overview) checkDeadLetters(j *checker, n *Node) {
	waiting := map[string]client.Named{}
	for _, t := range o.replicaFaults.byNode[n.ID] {
		if t.Cause == adminapi.DeadLettersBlocked && o.topic(t.Topic) != nil {
			for _, index := range t.Partitions {
				waiting[t.Detail] = append(waiting[t.Detail], client.PartitionName(t.Topic, index))
			}
		}
	}
	say := func(names client.Named, reason string) {
		j.bad(forPartitions("They are written as soon as that is corrected.", names),
			"node %d can't write the dead letters of %s (%s)", n.ID, names, reason)
	}
	var rest client.Named
	for i, reason := range slices.Sorted(maps.Keys(waiting)) {
		if i < maxDeadLetterReasons {
			say(waiting[reason], reason)
		} else {
			rest = append(rest, waiting[reason]...)
		}
	}
	if len(rest) > 0 {
		slices.Sort(rest)
		say(slices.Compact(rest), "for further reasons, which chronik group describe names")
	}
}
