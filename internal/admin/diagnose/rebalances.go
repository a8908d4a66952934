package diagnose

import (
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// checkRebalances notes the groups that keep rebalancing.
func (o *Overview) checkRebalances(j *checker) {
	noted := map[string]bool{} // A group's earlier coordinator may report it too.
	for _, n := range o.nodes {
		for _, g := range n.containment.Unstable {
			if noted[g.Group] {
				continue
			}
			noted[g.Group] = true

			last := client.Rebalance(g.Last)
			advice := rebalanceAdvice(last)
			if plainName.MatchString(g.Group) {
				advice += fmt.Sprintf(" For the last rebalances, run chronik group describe '%s'", g.Group)
			}
			j.note(suggestion{advice: advice}, "group %q keeps rebalancing, %d times in a row, last because of client %q at %s (%s)",
				g.Group, g.Times, last.Client, strings.TrimPrefix(last.Host, "/"), last.Why())
		}
	}
}

// rebalanceAdvice says how to stop rebalances of this kind.
func rebalanceAdvice(r client.Rebalance) string {
	switch {
	case r.Reason == adminapi.RebalanceTimeout, strings.Contains(r.Detail, "poll timeout"):
		return "The client polls too rarely: lower its max.poll.records, or raise its max.poll.interval.ms."
	case r.Reason == adminapi.SessionTimeout:
		return "Check whether the client crashes, pauses or loses its network, or raise its session timeout."
	case r.Reason == adminapi.MemberRejoined:
		return "Check why the client keeps changing its subscription or asking for a rebalance."
	}
	return "Keep the consumer open, and have it poll within max.poll.interval.ms. With a group.instance.id, a restart needs no rebalance."
}
