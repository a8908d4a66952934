package partition

import (
	"testing"

	"github.com/chronik-go/chronik/internal/base/budget"
)

func TestProducersOfAnotherTopicLockNoNewProducerOut(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	m := c.leader.p.manager
	m.stats.producers.Bytes.Add(budget.AccountOf("careless"), m.cfg.Limits.ProducerBytes)

	c.send(batchSpec{producer: 7}).wantAt(c, 0)
	if holder := m.LargestProducerHolder(); holder.Name != c.leader.p.topic {
		t.Errorf("the largest holder among the open partitions is %+v", holder)
	}
}
