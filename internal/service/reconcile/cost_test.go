package reconcile

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
)

// askedLogs counts how often all logs of the node are listed.
type askedLogs struct {
	Logs
	asked int
}

func (l *askedLogs) Groups() []uint64 {
	l.asked++
	return nil
}

// tidyPartitions are on a disk without leftovers.
type tidyPartitions struct{ fakePartitions }

func (tidyPartitions) Directories(*metadata.Image) (map[uint64]string, error) { return nil, nil }

func (tidyPartitions) Reconfigure(string) {}

// A change of one topic's configs concerns the partitions of this topic only, however many others
// the node has.
func TestAChangedTopicCostsNothingForOthers(t *testing.T) {
	c := newCrowded(t)
	for i := range 500 {
		c.add(fmt.Sprint("t", i), 1)
	}
	logs, cfg, asked := &askedLogs{Logs: c.l.cfg.Logs}, c.l.cfg, 0
	open := cfg.OpenReplica
	cfg.MostReplicas, cfg.Logs, cfg.Partitions, cfg.Peers = 1000, logs, tidyPartitions{c.parts}, knownPeers{addrs: map[int32]string{}}
	cfg.OpenReplica = func(raftGroup uint64) (uint64, bool) {
		asked++
		return open(raftGroup)
	}
	c.l.reconcile(t.Context(), c.img)
	if len(c.parts.open) != 500 || logs.asked != 1 {
		t.Fatalf("%d partitions are open, and the logs were listed %d times", len(c.parts.open), logs.asked)
	}
	asked = 0
	changed := *c.img.Topics.At("t7")
	changed.Configs = map[string]string{"retention.ms": "1"}
	metadatatest.Put(c.img, &changed)
	c.l.reconcile(t.Context(), c.img)
	if asked != 1 || logs.asked != 1 {
		t.Errorf("%d replicas were looked up, and the logs were listed %d times", asked, logs.asked)
	}
}

// reconfiguredPartitions counts the calls of Reconfigure.
type reconfiguredPartitions struct {
	tidyPartitions
	calls int
}

func (p *reconfiguredPartitions) Reconfigure(string) { p.calls++ }

func TestTheBalancersHistoryReconfiguresNoPartitions(t *testing.T) {
	c := newCrowded(t)
	parts := &reconfiguredPartitions{}
	c.l.cfg.Partitions = parts

	for _, name := range []string{metadata.BalancerHistory, "log.retention.ms"} {
		c.img.BrokerConfigs = map[int32]map[string]string{c.l.cfg.Node: {name: "1"}}
		c.l.applyBrokerConfigs(c.img)
	}
	if parts.calls != 1 {
		t.Errorf("one config has reconfigured the partitions %d times", parts.calls)
	}
}
