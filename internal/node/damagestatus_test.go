package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// An only replica with damage still leads and is in sync, so the metadata show no problem.
func TestTheStatusNamesDamagedRecords(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 1)
	startAll(nodes)
	n, c := nodes[0], client(t, nodes)
	createTopics(t, c, 2, 1, "orders")
	produce(t, c, "orders", 0, "first value")
	file := n.segmentWith(t, "orders", "first value")
	status := func(healthy bool, want string) {
		t.Helper()
		poll.NoError(t, bound, func() error {
			o, err := diagnose.ReadOverview(testContext(t), &uiclient.Cluster{Client: c, Admin: kadm.NewClient(c)})
			if err != nil {
				return err
			}
			r := o.Report()
			reason, remarks, err := o.Stoppable(-1)
			if r.Healthy != healthy || reason != "" || !strings.Contains(fmt.Sprint(r.Findings), want) || !strings.Contains(fmt.Sprint(remarks), want) {
				return fmt.Errorf("findings %+v; before a stop: %q, %q", r.Findings, reason, remarks)
			}
			return err
		})
	}
	status(true, "")
	if err := n.fs.(*vfs.Mem).FlipBit(file, 70, 0); err != nil {
		t.Fatal(err)
	}
	scrubOften(t, c)
	status(false, "1 replica has corrupt records: orders-0 on node 1")

	plain, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(testContext(t), c.Broker(1))
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.UnknownTags.Set(adminapi.DamagedTag, nil)
	asked, err := req.RequestWith(testContext(t), c.Broker(1))
	if err != nil {
		t.Fatal(err)
	}
	if with, without := asked.UnknownTags.Len(), plain.UnknownTags.Len(); with != 1 || without != 0 {
		t.Errorf("the answer has %d tagged fields if asked for damage, otherwise %d", with, without)
	}
	for _, topic := range plain.Dirs[0].Topics {
		if topic.Partitions[0].UnknownTags.Len() > 0 {
			t.Errorf("%s: a client gets a tagged field that it has not asked for", topic.Topic)
		}
	}
}
