package diagnose

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// claims lists the nodes that have restarted with an empty data directory and are waiting to rejoin under their old id.
type claims []adminapi.Claim

// claimsIn returns the claims in an answer. Kafka sends none.
func claimsIn(resp *kmsg.DescribeQuorumResponse) claims {
	all, err := adminapi.Get[claims](&resp.UnknownTags, adminapi.ClaimsTag)
	if err != nil {
		return nil
	}
	return all
}

// Claim reports whether a node is waiting to rejoin with an empty data directory, and why. The reason also names the
// node's leaderless partitions, as far as the user may describe them.
func (o *Overview) Claim(node int32) (_ adminapi.Claim, waits bool) {
	i := slices.IndexFunc(o.claims, func(c adminapi.Claim) bool { return c.Node == node })
	if i < 0 {
		return adminapi.Claim{}, false
	}
	var names client.Named
	for k := range o.topics {
		t := &o.topics[k]
		for _, p := range t.Partitions {
			if p.Leader < 0 && slices.Contains(p.Replicas, node) {
				names = append(names, client.PartitionName(*t.Topic, p.Partition))
			}
		}
	}
	claim := o.claims[i]
	names.UsersFirst()
	if claim.Needed > 0 && len(names) > 0 {
		claim.Why += "; without a leader: " + names.String()
	}
	return claim, true
}

// checkClaim adds the finding about a node that is waiting to rejoin with an empty disk.
func checkClaim(j *checker, c adminapi.Claim) {
	do := suggestion{advice: "If the old disk is only unmounted, stop the node and mount it. Start all other nodes.", step: ShowNodes}
	if c.Needed > 0 {
		do.advice += " If the disk is lost and this persists, abandon it, which loses the records that existed only there:"
		do.action = Action{"cluster", "abandon-disk", fmt.Sprint(c.Node), "--execute"}
	}
	j.bad(do, "node %d waits with an empty disk, because its old one can't be retired: %s", c.Node, c.Why)
}
