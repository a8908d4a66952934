package broker

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/quorum"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// healthReporter describes the health of the nodes and racks to Chronik's own tools.
type healthReporter struct {
	env         *request.Env
	guard       *access.Guard
	nodeConfigs *nodeConfigs

	// These are from Config, and may be nil.
	clocks func() []adminapi.Clock
}

// topicsPerRack bounds adminapi.RackLoss.Topics.
const topicsPerRack = 5

// describeHealth adds the degraded nodes, the nodes' clocks and the state of the racks to the response, if the
// request has adminapi.HealthTag.
func (hr *healthReporter) describeHealth(rc *request.Context, asked, answer *kmsg.Tags) {
	if !adminapi.Has(asked, adminapi.HealthTag) || !hr.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		return
	}
	out := adminapi.Health{Node: hr.env.Cluster.NodeID(), UnknownRacks: hr.unknownRacks(hr.env.Cluster.Image())}
	for _, f := range hr.env.Cluster.Health().Degraded {
		s := adminapi.Degradation{
			Node: f.Node, Cause: f.Cause.String(), DelayMillis: f.Delay.Milliseconds(), OthersMillis: f.Others.Milliseconds(),
			ProbationMillis: f.Probation.Milliseconds(),
		}
		if f.Cause == health.BrokenLink {
			s.Peer = &f.Peer
		}
		out.Degraded = append(out.Degraded, s)
	}
	out.Racks = hr.describeRacks(rc)
	if hr.clocks != nil {
		out.Clocks = hr.clocks()
	}
	if hr.env.ExpiredCertificates != nil {
		out.Expired = hr.env.ExpiredCertificates()
	}
	for _, n := range sortedNodes(hr.env.Cluster.Image()) {
		if hr.env.Unusable(n.ID, rc.Mode) {
			out.Unusable = append(out.Unusable, n.ID)
		}
	}
	adminapi.Put(answer, adminapi.HealthTag, out)
}

// unknownRacks returns the first few preferred leader racks that contain no node.
func (hr *healthReporter) unknownRacks(img *metadata.Image) []string {
	const most = 10
	unknown := map[string]bool{}
	add := func(list string) {
		for _, rack := range config.SplitList(list) {
			unknown[rack] = true
		}
	}
	add(hr.nodeConfigs.configLayers(img).BrokerValue(config.DefaultLeaderRacks))
	for _, t := range img.Topics.All() {
		add(t.Configs[config.LeaderRacks])
	}
	for _, n := range img.Nodes {
		delete(unknown, n.Rack)
	}
	return slices.Sorted(maps.Keys(unknown))[:min(len(unknown), most)]
}

// describeRacks says what the loss of each rack would stop.
func (hr *healthReporter) describeRacks(rc *request.Context) *adminapi.Racks {
	img := hr.env.Cluster.Image()
	out := &adminapi.Racks{Upgraded: true}
	for _, n := range sortedNodes(img) {
		if n.Voter {
			out.Voters = append(out.Voters, n.ID)
		}
	}

	for _, l := range quorum.Losses(img) {
		out.Losses = append(out.Losses, hr.describeLoss(rc, l))
	}

	out.Required = hr.nodeConfigs.configLayers(img).RequiresRackTolerance()
	if !out.Required {
		return out
	}

	l, found := quorum.UnlabelledLoss(img)
	if found {
		out.Unlabelled = new(hr.describeLoss(rc, l))
	}
	return out
}

func (hr *healthReporter) describeLoss(rc *request.Context, l quorum.Loss) adminapi.RackLoss {
	return adminapi.RackLoss{Rack: l.Rack, Metadata: l.Metadata, Partitions: l.Partitions(), Topics: hr.lostTopics(rc, l)}
}

// lostTopics returns the value of adminapi.RackLoss.Topics.
func (hr *healthReporter) lostTopics(rc *request.Context, l quorum.Loss) (topics []string) {
	internal := []string{metadata.OffsetsTopic, metadata.TransactionTopic, metadata.SchemasTopic}
	for _, name := range slices.Concat(internal, slices.Sorted(maps.Keys(l.Topics))) {
		isNew := l.Topics[name] > 0 && !slices.Contains(topics, name)
		if isNew && hr.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name) {
			topics = append(topics, name)
		}
		if len(topics) == topicsPerRack {
			break
		}
	}
	return topics
}
