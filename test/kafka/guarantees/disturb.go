package guarantees

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/netfault"
)

// move moves leaders and replicas of topics until stop is closed, and returns how often it has.
func move(ctx context.Context, cl *kgo.Client, rnd *rand.Rand, stop <-chan struct{}, topics ...string) (moves int, err error) {
	adm := kadm.NewClient(cl)
	brokers, err := adm.ListBrokers(ctx)
	if err != nil {
		return 0, err
	}
	for {
		topic, p, nodes := topics[rnd.IntN(len(topics))], rnd.Int32N(4), brokers.NodeIDs()
		rnd.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		var to kadm.AlterPartitionAssignmentsReq
		to.Assign(topic, p, nodes[:min(len(nodes), 2+rnd.IntN(2))])
		if answers, err := adm.AlterPartitionAssignments(ctx, to); err == nil && answers.Error() == nil {
			moves++
		}
		set := kadm.TopicsSet{}
		set.Add(topic, p)
		_, _ = adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set) // fails if the preferred replica is not in sync yet
		select {
		case <-stop:
			if moves > 0 || pause(ctx) != nil { // cut links may have made all attempts fail
				return moves, nil
			}
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// cut breaks one link between two nodes after the other, often in one direction only, until stop is
// closed. It returns how many of them were in use.
func cut(links *netfault.Network, nodes int, rnd *rand.Rand, stop <-chan struct{}) (cuts int) {
	name := func(i int) string { return fmt.Sprint(i%nodes + 1) }
	for {
		a := rnd.IntN(nodes)
		from, to := name(a), name(a+1+rnd.IntN(nodes-1))
		before := links.Counts(from, to).Stalled
		links.Set(from, to, netfault.Rule{Stall: true})
		if rnd.IntN(3) == 0 {
			links.Set(to, from, netfault.Rule{Stall: true})
		}
		over := false
		select {
		case <-stop:
			over = true
		case <-time.After(time.Duration(200+rnd.IntN(2500)) * time.Millisecond): // some cuts last longer than an election
		}
		if links.Counts(from, to).Stalled > before {
			cuts++
		}
		links.Heal()
		if rnd.IntN(2) == 0 {
			links.Reset(from, to) // as after a cut that lasts longer than TCP waits
		}
		if over {
			return cuts
		}
		select {
		case <-stop:
			return cuts
		case <-time.After(500 * time.Millisecond):
		}
	}
}
