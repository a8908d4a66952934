package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// affected are partitions with the same problem, and the nodes that cause it.
type affected struct {
	names  client.Named
	topics []string
	first  []int32 // the partitions of the first topic
	nodes  []int32 // ascending
}

// namedTopics is the most topics that a suggested command names. A later report names the remaining topics.
const namedTopics = 20

// add adds a partition. The partitions of one topic must be added consecutively.
func (a *affected) add(topic string, partition int32, nodes []int32) {
	a.names = append(a.names, client.PartitionName(topic, partition))
	if n := len(a.topics); n == 0 || n < namedTopics && a.topics[n-1] != topic {
		a.topics = append(a.topics, topic)
	}
	if topic == a.topics[0] {
		a.first = append(a.first, partition)
	}
	a.nodes = append(a.nodes, nodes...)
	slices.Sort(a.nodes)
	a.nodes = slices.Compact(a.nodes)
}

// outage is the reason for which a partition has no leader.
type outage int

const (
	replicasClosed outage = iota
	nodesDown
	replicasLost
	cachedRecords
	electing
	outages // the number of reasons
)

// move returns a partition's move, and the zero Move if it has none.
func (o *Overview) move(topic string, partition int32) client.Move {
	i, moves := slices.BinarySearchFunc(o.Moving, topic, func(m client.Move, topic string) int {
		return cmp.Or(cmp.Compare(m.Topic, topic), cmp.Compare(m.Partition, partition))
	})
	if !moves {
		return client.Move{}
	}
	return o.Moving[i]
}

// hasMajority reports whether a partition has a majority of replicas without the absent nodes. During a reassignment,
// the previous replicas and the target replicas each need a majority.
func hasMajority(replicas []int32, m client.Move, absent []int32) bool {
	for _, except := range [][]int32{m.Adding, m.Removing} {
		if voters := without(replicas, except); 2*len(without(voters, absent)) <= len(voters) {
			return false
		}
	}
	return true
}

func without(nodes, except []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(id int32) bool { return slices.Contains(except, id) })
}

// outage returns why a partition has no leader, and the nodes at fault. A cause that can be fixed without
// data loss comes first.
func (o *Overview) outage(topic string, p *kmsg.MetadataResponseTopicPartition) (outage, []int32) {
	v := o.voteless(topic, p.Partition, p.Replicas)
	m := o.move(topic, p.Partition)
	says := func(cause adminapi.Cause) bool {
		return slices.ContainsFunc(p.Replicas, func(id int32) bool { return o.replicaFaults.causes[replicaOn{id, topic, p.Partition}] == cause })
	}
	majority := hasMajority(p.Replicas, m, v.all())
	switch {
	case len(v.all()) == 0, majority && !says(adminapi.NeedsAllVotes):
		return electing, nil
	case len(v.closed) > 0:
		return replicasClosed, v.closed
	case majority:
		return cachedRecords, v.all()
	case len(v.down) > 0:
		return nodesDown, v.down
	}
	return replicasLost, v.lost
}

// census groups partitions by the problem that they have.
type census struct {
	partitions int
	leaderless [outages]affected
	// byDown splits leaderless[nodesDown] by the set of nodes that are down. One node may be lost while another is only
	// restarting, so a single suggested command must not abandon the data of both.
	byDown  map[string]*affected
	lacking affected
	// absent, full and catchUp classify the under-replicated partitions that have a leader. In absent, the missing
	// replica is closed, or its node is down or degraded. In full, the node's disk is full. The rest are in catchUp.
	absent, full, catchUp affected
	few                   client.Named // topics with fewer than three replicas
	growing               client.Named // see Overview.grows
}

// grows reports whether a partition has fewer than three replicas now, but will reach three without operator action.
func (o *Overview) grows(topic string, p *kmsg.MetadataResponseTopicPartition) bool {
	m := o.move(topic, p.Partition)
	if len(p.Replicas)-len(m.Adding) >= 3 {
		return false
	}
	return len(p.Replicas)-len(m.Removing) >= 3 || o.replicaFaults.causes[replicaOn{p.Leader, topic, p.Partition}] == adminapi.Regrowing && len(o.takers()) >= 3
}

// takers returns the nodes that can receive new replicas, because they are up and not draining.
func (o *Overview) takers() []int32 {
	return slices.DeleteFunc(o.ids(true), func(id int32) bool { return o.node(id).Draining })
}

// census classifies the partitions that have a replica on node, or all partitions if node is -1.
func (o *Overview) census(node int32) *census {
	c := &census{byDown: map[string]*affected{}}
	for i := range o.topics {
		t := &o.topics[i]
		for k := range t.Partitions {
			p := &t.Partitions[k]
			if node >= 0 && !slices.Contains(p.Replicas, node) {
				continue
			}
			c.partitions++
			missing := o.missing(t, p)
			if len(missing) > 0 {
				c.lacking.add(*t.Topic, p.Partition, nil)
			}
			if p.Leader < 0 {
				why, nodes := o.outage(*t.Topic, p)
				c.leaderless[why].add(*t.Topic, p.Partition, nodes)
				if why == nodesDown {
					key := client.List(slices.Sorted(slices.Values(nodes)))
					c.byDown[key] = cmp.Or(c.byDown[key], &affected{})
					c.byDown[key].add(*t.Topic, p.Partition, nodes)
				}
				continue
			}
			for _, id := range missing {
				to := &c.catchUp
				if v := o.voteless(*t.Topic, p.Partition, []int32{id}); len(v.down)+len(v.closed) > 0 || o.node(id).Degraded != nil {
					to = &c.absent
				} else if o.node(id).full() != "" {
					to = &c.full
				}
				to.add(*t.Topic, p.Partition, []int32{id})
			}
			if o.grows(*t.Topic, p) {
				c.growing = append(c.growing, client.PartitionName(*t.Topic, p.Partition))
			} else if len(p.Replicas) < 3 && !t.IsInternal && !slices.Contains(c.few[max(len(c.few)-1, 0):], *t.Topic) {
				c.few = append(c.few, *t.Topic)
			}
		}
	}
	return c
}

func (o *Overview) checkLeaderless(j *checker, c *census) {
	for why := range outages {
		if why == nodesDown && !o.headless {
			for _, key := range slices.Sorted(maps.Keys(c.byDown)) {
				o.checkOutage(j, why, c.byDown[key])
			}
		} else if a := &c.leaderless[why]; len(a.names) > 0 {
			o.checkOutage(j, why, a)
		}
	}
}

// checkOutage adds one fault for all partitions that are leaderless for the same reason.
func (o *Overview) checkOutage(j *checker, why outage, a *affected) {
	a.names.UsersFirst()
	nodes := client.NodesNamed(a.nodes)
	do := forPartitions("", a.names)
	switch why {
	case replicasClosed:
		do.advice = fmt.Sprintf("They need their replicas on %s, which are closed: see above.", nodes)
	case nodesDown:
		do.advice = fmt.Sprintf("They have no majority without %s: start what is down, with its data.", nodes)
		o.offerUnclean(&do, a, " Only if that is lost for good,")
	case replicasLost:
		do.advice = fmt.Sprintf("They have no majority, because their replicas on %s are lost or can't be trusted.", nodes)
		o.offerUnclean(&do, a, " If that persists,")
	case cachedRecords:
		do.advice = fmt.Sprintf("After a crash, write.caching needs all replicas for an election, because the last "+
			"records may only be on %s: start what is down.", nodes)
		if !o.headless {
			do.advice += " Or accept the loss of those records, and unset this config once there are leaders:"
			for _, topic := range a.topics {
				do.action = do.action.then("topic", "alter", topic, "--set", "unclean.leader.election.enable=true")
			}
		}
	default:
		do.advice = "Enough of their nodes are up, so they should elect one within seconds. If this persists, check " +
			"the network between the nodes, and look at their logs."
		if o.replicaFaults.recovering() {
			do.advice = "Partitions that are being recovered get their leaders when that ends: see above."
		}
	}
	j.bad(do, "%s no leader, and can't be used: %s", a.names.Counted("partition has", "partitions have"), a.names)
}

// offerUnclean suggests an unclean election for partitions that have lost their majority, if the cluster
// would accept it. The command must not cover partitions that have a safer fix.
func (o *Overview) offerUnclean(do *suggestion, a *affected, condition string) {
	if o.headless || !o.isChronik() {
		return
	}
	meant := map[string]bool{}
	for _, name := range a.names {
		meant[name] = true
	}
	which := slices.DeleteFunc(slices.Clone(a.topics), func(topic string) bool {
		return slices.ContainsFunc(o.topic(topic).Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader < 0 && !meant[client.PartitionName(topic, p.Partition)]
		})
	})
	if len(which) == 0 {
		which = []string{a.topics[0], "-p", client.List(a.first)}
	}
	do.advice += condition + " see what would be lost, and then repeat this with --execute:"
	do.action = slices.Concat(Action{"cluster", "elect", "--unclean"}, which)
}

func (c *census) withoutLeader() (n int) {
	for i := range c.leaderless {
		n += len(c.leaderless[i].names)
	}
	return n
}

// growth describes the partitions that are still gaining replicas.
func (c *census) growth() string {
	return fmt.Sprintf("%s still getting more replicas: %s", c.growing.Counted("partition is", "partitions are"), c.growing)
}

func (c *census) checkUnderReplicated(j *checker) {
	if len(c.growing) > 0 {
		c.growing.UsersFirst()
		j.note(suggestion{"Wait before you stop a node:", Action{"cluster", "restart-ready", "--wait"}, ShowMoves, ""}, "%s", c.growth())
	}
	names := c.lacking.names
	if len(names) == 0 {
		return
	}
	names.UsersFirst()
	do := forPartitions("They need a leader first.", names)
	switch {
	case len(c.absent.nodes) > 0:
		do.advice = fmt.Sprintf("They wait for %s: see above. Stop no other node meanwhile.", client.NodesNamed(c.absent.nodes))
	case len(c.full.nodes) > 0:
		do.advice = fmt.Sprintf("They wait for space on %s. Stop no other node meanwhile.", client.NodesNamed(c.full.nodes))
	case len(c.catchUp.nodes) > 0:
		do = suggestion{"Replicas are catching up. Wait before you stop another node:", Action{"cluster", "restart-ready", "--wait"}, ShowNodes, ""}
	}
	j.bad(do, "%s a replica: %s", names.Counted("partition lacks", "partitions lack"), names)
}

// checkReplicationFactor advises three replicas if there are nodes for them. It never advises two, because
// such a partition stops when either node does.
func (o *Overview) checkReplicationFactor(j *checker, topics client.Named) {
	takers := o.takers()
	if len(topics) == 0 || len(takers) < 3 {
		return
	}
	plan := slices.Concat(Action{"reassign", "plan"}, Action(topics[:min(namedTopics, len(topics))]), Action{"-r", "3"})
	if len(takers) < len(o.nodes) {
		plan = append(plan, "--to", client.List(takers))
	}
	const advice = "Topics that a single node created with the defaults get replicas by themselves. " +
		"Increase the replication factor of the others:"
	j.note(suggestion{advice, append(plan, "|", "chronik", "reassign", "start", "--plan", "-", "--wait"), AddReplicas, topics[0]},
		"%s fewer than 3 replicas, and can't be used while a node is down: %s", topics.Counted("topic has", "topics have"), topics)
}
