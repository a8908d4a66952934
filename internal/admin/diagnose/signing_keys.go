package diagnose

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// addSigningKeys stores what a node reports about its token issuers.
func (n *Node) addSigningKeys(resp *kmsg.DescribeLogDirsResponse) {
	n.signingKeys, _ = adminapi.Get[[]adminapi.SigningKeys](&resp.UnknownTags, adminapi.SigningKeysTag)
}

func lacksKeys(k adminapi.SigningKeys) bool { return k.Keys == 0 }
func staleKeys(k adminapi.SigningKeys) bool { return k.Keys > 0 && k.Failing }

// nodesByIssuer returns the nodes whose keys of each issuer match.
func (o *Overview) nodesByIssuer(matches func(adminapi.SigningKeys) bool) map[string][]int32 {
	found := map[string][]int32{}
	for _, n := range o.nodes {
		for _, keys := range n.signingKeys {
			if matches(keys) {
				found[keys.Issuer] = append(found[keys.Issuer], n.ID)
			}
		}
	}
	return found
}

func describeMissingKeys(issuer string, nodes []int32) string {
	return fmt.Sprintf("there are no signing keys of %s on %s, so its tokens are rejected there", issuer, client.NodesNamed(nodes))
}

// checkSigningKeys reports the nodes that lack an issuer's keys, which is a fault because clients fail, or can't refresh them.
func (o *Overview) checkSigningKeys(j *checker) {
	do := suggestion{advice: "Check the identity provider, and look for JWKS in these nodes' logs. They retry by themselves.", step: ShowNodes}

	lacking := o.nodesByIssuer(lacksKeys)
	for _, issuer := range slices.Sorted(maps.Keys(lacking)) {
		j.bad(do, "%s", describeMissingKeys(issuer, lacking[issuer]))
	}

	stale := o.nodesByIssuer(staleKeys)
	for _, issuer := range slices.Sorted(maps.Keys(stale)) {
		j.note(do, "%s can't refresh the signing keys of %s, so the last known keys are in use", client.NodesNamed(stale[issuer]), issuer)
	}
}

// keysAgainstStopping is the part of Stoppable for missing signing keys. node is -1 for any node.
// While one node lacks keys, a node that accepts tokens should stay, since it may come back without keys too.
//
// If no node is given, the caller may be a startup probe, which must pass on a corrected pod while the others still have
// a mistaken issuer. So then only keys that a restart would lose count.
func (o *Overview) keysAgainstStopping(node int32) (reason string, remarks []string) {
	mustStay := slices.ContainsFunc(o.nodes, func(n *Node) bool {
		olderRelease := len(n.signingKeys) == 0 && o.agreement.configs[n.ID][config.OAuthIssuer] != ""
		if node < 0 {
			return olderRelease || slices.ContainsFunc(n.signingKeys, lostByRestart)
		}

		hasAllKeys := len(n.signingKeys) > 0 && !slices.ContainsFunc(n.signingKeys, lacksKeys)
		return n.ID == node && (olderRelease || hasAllKeys)
	})

	lacking := o.nodesByIssuer(lacksKeys)
	for _, issuer := range slices.Sorted(maps.Keys(lacking)) {
		problem := describeMissingKeys(issuer, lacking[issuer])
		if mustStay {
			return problem, nil
		}
		remarks = append(remarks, problem)
	}
	return "", remarks
}

// ReplacesWorkingIssuer returns a reason against going on with a rollout that has reached a node, or "". There is one if
// the node trusts an issuer without keys in place of one whose keys another node has. A mistyped issuer does that, but
// neither its correction nor an outage of an issuer that both nodes trust does.
func (o *Overview) ReplacesWorkingIssuer(node int32) string {
	updated := o.node(node)
	if updated == nil {
		return ""
	}

	for _, other := range o.nodes {
		added := updated.issuersUnknownTo(other)
		removed := other.issuersUnknownTo(updated)
		lacking := slices.IndexFunc(added, lacksKeys)
		working := slices.IndexFunc(removed, func(k adminapi.SigningKeys) bool { return !lacksKeys(k) })
		if lacking >= 0 && working >= 0 {
			return fmt.Sprintf("node %d has no signing keys of %s, and no longer trusts %s: check its issuer",
				node, added[lacking].Issuer, removed[working].Issuer)
		}
	}
	return ""
}

// issuersUnknownTo returns the node's keys of the issuers that another node does not trust.
func (n *Node) issuersUnknownTo(other *Node) []adminapi.SigningKeys {
	return slices.DeleteFunc(slices.Clone(n.signingKeys), func(own adminapi.SigningKeys) bool {
		return slices.ContainsFunc(other.signingKeys, func(k adminapi.SigningKeys) bool { return k.Issuer == own.Issuer })
	})
}

func lostByRestart(k adminapi.SigningKeys) bool { return staleKeys(k) && !k.Stored }
