package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// agreement has the settings that must agree between the nodes of a cluster.
type agreement struct {
	gaps []metadata.ListenerGap
	// configs has the compared configs of each node that describes them. A config without a value
	// is empty, and one that the node's release lacks is missing.
	configs map[int32]map[string]string
	// set has the configs that are set on some node. Defaults may differ between releases.
	set map[string]bool
}

// compared are the configs that are compared between nodes.
var compared = slices.Concat(config.AccessConfigs, config.SharedConfigs())

// describeCluster returns a request for all nodes, their health, and the listener gaps. A gap is a listener that some
// nodes lack, or serve with a different protocol.
func describeCluster() *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = 1
	req.IncludeFencedBrokers = true
	req.UnknownTags.Set(adminapi.ListenerGapsTag, nil)
	req.UnknownTags.Set(adminapi.HealthTag, nil)
	return req
}

// addGaps stores the listener gaps from a response to describeCluster.
func (a *agreement) addGaps(resp *kmsg.DescribeClusterResponse) {
	a.gaps, _ = adminapi.Get[[]metadata.ListenerGap](&resp.UnknownTags, adminapi.ListenerGapsTag)
}

// addConfigs stores the configs that a node has described.
func (a *agreement) addConfigs(node int32, described []kmsg.DescribeConfigsResponseResourceConfig) {
	if a.configs == nil {
		a.configs = map[int32]map[string]string{}
		a.set = map[string]bool{config.AuthorizerMode: true}
	}
	values := map[string]string{}
	for _, c := range described {
		values[c.Name] = ""
		if d, ok := config.Brokers.Lookup(c.Name); ok && c.Value != nil {
			values[c.Name] = d.Canonical(*c.Value)
			a.set[c.Name] = a.set[c.Name] || c.Source != kmsg.ConfigSourceDefaultConfig
		}
	}
	if _, ok := values[config.AuthorizerMode]; ok {
		values[config.AuthorizerMode] = client.AuthorizerMode(values)
	}
	// A placeholder hides the value in force, which therefore can't be compared.
	maps.DeleteFunc(values, func(_, value string) bool { return config.HasPlaceholder(value) })
	a.configs[node] = values
}

// Avoids reports whether placement avoids a node because of a listener gap (metadata.Avoided). ListNodes must have
// filled in the overview.
func (o *Overview) Avoids(node int32) bool {
	return slices.Contains(metadata.Avoided(o.agreement.gaps), node)
}

func (a *agreement) checkListeners(j *checker) {
	for _, g := range a.gaps {
		say := j.note
		meanwhile := ""
		if g.Common() {
			say = j.bad
			if len(metadata.Avoided(a.gaps)) > 0 {
				meanwhile = " Until then, only missing replicas are placed there, and other nodes are preferred as leaders."
			}
		}
		setting := fmt.Sprintf("--kafka-addr '%s://HOST:PORT?name=%s'", cmp.Or(strings.ToLower(g.Protocol), "PROTOCOL"), g.Listener)
		if len(g.Lacking) > 0 {
			advice := fmt.Sprintf("Restart %s with an additional %s, or remove the listener from all nodes.%s", client.NodesNamed(g.Lacking), setting, meanwhile)
			say(suggestion{advice: advice, step: ShowNodes}, "the listener %s of %s is missing on %s, so its clients can't use partitions that are led there",
				g.Listener, client.NodesNamed(g.Serving), client.NodesNamed(g.Lacking))
		}
		if len(g.Differing) > 0 {
			advice := fmt.Sprintf("Restart %s with %s for that listener.%s", client.NodesNamed(g.Differing), setting, meanwhile)
			j.bad(suggestion{advice: advice, step: ShowNodes}, "the listener %s has the protocol %s on %s, and another one on %s",
				g.Listener, g.Protocol, client.NodesNamed(g.Serving), client.NodesNamed(g.Differing))
		}
	}
}

func (a *agreement) checkConfigs(j *checker, nodes []*Node) {
	for _, name := range compared {
		var values []string
		with := map[string][]int32{}
		for _, n := range nodes {
			if value, ok := a.configs[n.ID][name]; ok {
				with[value] = append(with[value], n.ID)
				if len(with[value]) == 1 {
					values = append(values, value)
				}
			}
		}
		if len(values) < 2 || !a.set[name] {
			continue
		}
		for i, value := range values {
			values[i] = cmp.Or(value, "not set") + " on " + client.NodesNamed(with[value])
		}
		say := j.note
		if slices.Contains(config.AccessConfigs, name) {
			say = j.bad
		}
		say(suggestion{advice: "Set the same value on all nodes; otherwise behaviour depends on which node serves a client.", step: ShowNodes},
			"the nodes differ in %s: %s", name, strings.Join(values, "; "))
	}
}
