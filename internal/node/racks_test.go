package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestTooFewRacksAreReportedOnceTheClusterMustSurviveOne(t *testing.T) {
	for name, c := range map[string]struct {
		racks           []string
		needed, finding string
	}{
		"two racks": {[]string{"a", "a", "b"}, "a", `the loss of rack "a" would stop the metadata quorum`},
		"no racks":  {[]string{"", "", ""}, "", "nodes without a rack may share a zone"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newTestCluster(t, 3, func(n *config.Node) { n.Rack = c.racks[n.ID()-1] })
			startAll(nodes)
			defer stopAll(nodes)
			cl := client(t, nodes)
			createTopics(t, cl, 2, 3, "orders")

			if _, series := measured(t, nodes[0], "chronik_metadata_needs_rack"); series != 0 {
				t.Errorf("there are %d series without the config", series)
			}

			alter(t, nodes, "", set(config.RackToleranceRequired, "true"))
			becomes(t, nodes[:1], 1, "chronik_metadata_needs_rack", "needed_rack="+c.needed)
			becomes(t, nodes[:1], 2, "chronik_partitions_needing_rack", "needed_rack="+c.needed)

			cluster := uiclient.Cluster{Client: cl, Admin: kadm.NewClient(cl)}
			poll.NoError(t, bound, func() error {
				o, err := diagnose.ReadOverview(testContext(t), &cluster)
				if err != nil {
					return err
				}
				if found := fmt.Sprint(o.Report().Findings); !strings.Contains(found, c.finding) {
					return fmt.Errorf("the findings are %s", found)
				}
				return nil
			})
		})
	}
}
