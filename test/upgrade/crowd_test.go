package upgrade

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// TestOldServersTakeWhatTheyCanKnowOfManyProducers lets more idempotent producers write to a
// partition than the first releases can remember, while a server of the previous release is away. It
// returns, takes over the state of a newer leader, and leads. It must then recognize the retries of
// as many producers as it can remember, which from 0.4.0 on are all of them.
func TestOldServersTakeWhatTheyCanKnowOfManyProducers(t *testing.T) {
	needsBuilds(t)
	const most, crowd = 10_000, 10_300
	if testenv.Duration(0) == 0 {
		t.Skip("the short form leaves this out")
	}
	c := startCluster(t, older)
	r := &round{cluster: c, load: startLoad(c)}
	c.create(producersTopic, producersPartitions)
	r.producers = c.startProducers(1, 1, 1)
	away := c.Nodes[2]
	for _, n := range c.Nodes[:2] {
		c.stop(n, false)
		c.start(n, newer)
		r.load.progress()
	}
	c.stop(away, false)
	all := c.startProducers(crowd, 1, 1)
	if err := r.bulk(); err != nil {
		t.Fatal(err)
	}
	all.retry() // newer servers remember all of them
	mark := away.LogSize()
	c.start(away, older)
	c.eventually("the old server catches up by a snapshot", func(context.Context) error {
		if away.CountLogged(mark, `"catching up by delta","topic":"`+producersTopic+`"`) == 0 {
			return errors.New("its log does not say so")
		}
		return nil
	})
	c.must(older, "", "reassign", "start", "--topic", producersTopic, "--partition", "0", "--replicas", fmt.Sprintf("%d,1,2", away.ID), "--wait")
	c.eventually("the old server leads", func(ctx context.Context) error {
		topics, err := c.admin.ListTopics(ctx, producersTopic)
		if err != nil {
			return err
		}
		if leader := topics[producersTopic].Partitions[0].Leader; int(leader) != away.ID {
			req := kmsg.NewPtrElectLeadersRequest()
			req.TimeoutMillis = 1000
			req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: producersTopic, Partitions: []int32{0}}}
			_, err := req.RequestWith(ctx, c.client)
			return errors.Join(fmt.Errorf("node %d leads", leader), err)
		}
		return nil
	})
	if older.release < v040 {
		all.list = all.list[crowd-most+100:]
	}
	all.retry()
	r.load.finish()
}
