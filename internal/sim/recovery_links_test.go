package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
)

// withoutThird runs missed while node 3 is down, backs the cluster up, and recovers it from that node alone.
func (l *linked) withoutThird(missed func()) {
	nodes := l.w.Nodes
	l.Sleep(time.Second)
	nodes[2].Kill()
	l.w.Members = nodes[:2]
	missed()
	l.backUp()
	nodes[0].Kill()
	nodes[1].Kill()
	l.w.Members = nodes[2:]
	err := nodes[2].Recover(nil)
	l.require(err == nil, "scheduling the recovery: %v", err)
	nodes[2].Boot(-1, vfs.LoseUnsynced())
	l.Sleep(10 * time.Second)
}

func TestARecoveryKeepsAPromotionThatItsSurvivorHasMissed(t *testing.T) {
	for _, c := range []struct{ forced, written, unlinked bool }{
		{}, {written: true}, {unlinked: true}, {written: true, unlinked: true}, {forced: true}, {forced: true, written: true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			mirrored(t, "delete", func(l *linked, p *source.Partition) {
				var end int64
				l.withoutThird(func() {
					end = p.End + l.promote("t", c.forced, 1000).Skip
					if c.written {
						end = l.produce("t", 0, 0) + 1
					}
					if c.unlinked {
						l.execute(adminapi.LinkCommand{Verb: "delete"}, "")
					}
				})
				l.compare(l.replicas(1, "t", 0, end)[0], p, p.End)
				next := l.produce("t", 0, 0)
				l.require(next == end, "the topic continues at offset %d, and not at %d", next, end)
				gone := len(l.w.LatestImage().Links) == 0
				l.require(gone == c.unlinked, "the link is gone: %v", gone)
			}, func(c *engine.Config) { withStore(c, engine.RandStreams(1)(6), nil, config.Remote{}) })
		})
	}
}
