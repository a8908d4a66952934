package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// EnableGroups records this node's groups claim, and enables groups unless an operator has turned them off. It fails
// until all other nodes report the same claim.
func (b *Broker) EnableGroups(ctx context.Context, claim string) error {
	img := b.env.Cluster.Image()
	if len(groupEdits(img, claim)) == 0 {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, configsVisible)
	defer cancel()
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		if id == b.env.Cluster.NodeID() {
			continue
		}
		claims, err := b.nodeConfigs.configOfNode(ctx, id, config.OIDCGroupsClaim)
		if err != nil {
			return err
		}
		if !slices.Contains(claims, claim) {
			return fmt.Errorf("node %d does not run with --oidc-groups-claim %s", id, claim)
		}
	}
	img, err := b.env.Controller.Read(ctx) // This node's own image may lack an operator's decision against groups.
	if err != nil {
		return err
	}
	edits := groupEdits(img, claim)
	if len(edits) == 0 {
		return nil
	}

	result := b.env.Controller.AlterConfigs(ctx, []controller.ConfigChange{{
		Resource: controller.Resource{Type: controller.ResourceBroker},
		Ops:      edits,
	}}, false)[0]
	if result.Err == nil && (img.GroupsEnabled() || img.BrokerConfigs[-1][config.AuthorizerGroups] == "") {
		b.env.Logger.Info("groups are enabled: ACLs and super.users now apply to the groups in tokens", "claim", claim)
	}
	return result.Err
}

// groupEdits returns the changes of the cluster-wide configs that are due if all nodes have a groups claim.
func groupEdits(img *metadata.Image, claim string) []config.Op {
	record := config.Op{Kind: config.OpSet, Name: config.AuthorizerGroupsClaim, Value: &claim}
	switch {
	case img.BrokerConfigs[-1][config.AuthorizerGroups] == "":
		return []config.Op{record, {Kind: config.OpSet, Name: config.AuthorizerGroups, Value: new("true")}}
	case img.GroupsClaim() != claim: // Also while groups are off, because open connections keep their groups when that ends.
		return []config.Op{record}
	}
	return nil
}
