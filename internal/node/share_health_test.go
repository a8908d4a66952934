package node

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/partition/share"
)

func TestAStalledQueueIsANoteUntilAJobIsFinished(t *testing.T) {
	t.Parallel()
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.subscribe()
	j.send(3)
	core := j.nodes[0].core.Load()
	core.broker.Shares().SampleQueues(nil, time.Now())
	core.broker.Shares().SampleQueues(core.partitions.Partitions(), time.Now().Add(-time.Hour))
	noted := func() any {
		view, err := diagnose.Status(testContext(t), j.operator())
		j.want("diagnosing", err, nil)
		for _, f := range view.Report().Findings {
			if strings.Contains(f.What, `"g" is stalled: jobs wait in jobs-0`) {
				return !f.Bad
			}
		}
		return false
	}
	w := j.worker(j.nodes[0], "w")
	j.want("failing", []any{w.fetch(2), w.ack(0, 0, share.Release)}, "[[0-1#1] 0]")
	j.await("the note", true, noted)
	j.want("the metric", core.findQueues()[0].stalled > 59*time.Minute, true)
	j.want("finishing a later job", w.ack(1, 1, share.Accept), 0)
	j.want("the note after that", noted(), false)
}
