package policy

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// This file says what a topic's configs amount to. Rules compare these values instead of the configs as they were set,
// so that one config can't cancel the rule on another.

const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
	// localPrefix begins the names of the retention limits on the local disks of a tiered topic.
	localPrefix = "local."
)

// unlimited stands for a retention without a limit.
const unlimited = math.MaxInt64

// retentionLimits are the configs in which a negative number means no limit.
var retentionLimits = []string{retentionMs, retentionBytes, localPrefix + retentionMs, localPrefix + retentionBytes}

func isRetentionLimit(name string) bool { return slices.Contains(retentionLimits, name) }

// decidesRetention reports whether a config decides how long records are kept. Exempt topics get neither its bound nor
// its default.
func decidesRetention(name string) bool {
	def, known := config.Topics.Lookup(name)
	return known && def.LosesData || isRetentionLimit(name)
}

func typeOf(name string) config.Type {
	if def, known := config.Topics.Lookup(name); known {
		return def.Type
	}
	return config.String
}

// normalized returns a config's value in the form in which rules compare it.
func normalized(name, value string) string {
	value = strings.TrimSpace(value)
	switch {
	case isRetentionLimit(name) && strings.HasPrefix(value, "-") && compare(value, "0") < 0:
		return strconv.FormatInt(unlimited, 10)
	case typeOf(name) == config.Boolean:
		return strings.ToLower(value)
	case typeOf(name) == config.List:
		return strings.Join(slices.Compact(slices.Sorted(slices.Values(config.SplitList(value)))), ",")
	}
	return value
}

// effective returns the normalized value with which a topic's partitions work. It follows partition.NewTopicConfig.
func effective(v config.Values, name string) string {
	switch {
	case isRetentionLimit(name):
		return strconv.FormatInt(retention(v, name), 10)
	case name == "segment.bytes" && v.Int("internal.segment.bytes") > 0:
		return v.String("internal.segment.bytes")
	}
	return normalized(name, v.String(name))
}

// retention returns the effective value of one of retentionLimits. A topic whose cleanup.policy lacks delete has no
// limit, and one that does not move records to object storage keeps all of them locally.
func retention(v config.Values, name string) int64 {
	total, isLocal := strings.CutPrefix(name, localPrefix)
	limit := v.Int(total)
	if limit < 0 || !v.Has(cleanupPolicy, "delete") {
		limit = unlimited
	}

	if isLocal && offloads(v) && v.Int(name) >= 0 {
		return min(limit, v.Int(name))
	}
	return limit
}

// offloads reports whether a topic removes local records once they are in object storage.
func offloads(v config.Values) bool {
	return v.Bool(config.RemoteEnable) && !v.Bool("remote.log.copy.disable") && !v.Has(cleanupPolicy, "compact")
}

// Show returns a config's value as people write it, such as 7d, 1GiB or unlimited.
func Show(name, value string) string {
	if isRetentionLimit(name) && normalized(name, value) == strconv.FormatInt(unlimited, 10) {
		return "unlimited"
	}
	if def, known := config.Topics.Lookup(name); known {
		value = cmp.Or(def.InUnits(value), value)
	}
	return cmp.Or(value, "empty")
}

// Brokers has the broker configs from which topics inherit. The maps are only read.
type Brokers struct {
	// Static has the configs with which the deciding node was started.
	Static map[string]string
	// Dynamic has the configs that were set at run time, by node. Node -1 stands for all nodes.
	Dynamic map[int32]map[string]string
}

// allNodes is the key of the cluster-wide configs in Brokers.Dynamic.
const allNodes = -1

// nodes returns allNodes, and the nodes that have topic defaults of their own. A topic must comply on each of them,
// because its replicas may move there.
func (b Brokers) nodes() []int32 {
	nodes := []int32{allNodes}
	for _, node := range slices.Sorted(maps.Keys(b.Dynamic)) {
		if node != allNodes && len(topicDefaults(b.Dynamic[node])) > 0 {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// sameDefaults reports whether topics inherit the same configs from b and from other.
func (b Brokers) sameDefaults(other Brokers) bool {
	nodes := b.nodes()
	differs := func(node int32) bool {
		return !maps.Equal(topicDefaults(b.Dynamic[node]), topicDefaults(other.Dynamic[node]))
	}
	return maps.Equal(b.Static, other.Static) && slices.Equal(nodes, other.nodes()) && !slices.ContainsFunc(nodes, differs)
}

// with returns the configs after the dynamic ones of a node, or of allNodes, were replaced.
func (b Brokers) with(node int32, configs map[string]string) Brokers {
	dynamic := map[int32]map[string]string{}
	maps.Copy(dynamic, b.Dynamic)
	dynamic[node] = configs
	return Brokers{Static: b.Static, Dynamic: dynamic}
}

// values returns a topic's effective configs on one of nodes.
func (b Brokers) values(node int32, t Topic) config.Values {
	layers := config.Layers{Cluster: b.Dynamic[allNodes], Static: b.Static}
	if node != allNodes {
		layers.Broker = b.Dynamic[node]
	}
	return layers.Topic(t.Configs)
}

// topicDefaults returns those of a broker's configs from which topics inherit.
func topicDefaults(configs map[string]string) map[string]string {
	defaults := map[string]string{}
	for _, def := range config.Topics.Defs() {
		for _, synonym := range def.Synonyms {
			if value, isSet := configs[synonym.Name]; isSet {
				defaults[synonym.Name] = value
			}
		}
	}
	return defaults
}
