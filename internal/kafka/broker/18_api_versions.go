package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ApiVersions (key 18), 0–5. KIP-35, KIP-511, KIP-584.
//
// v0 the APIs and their versions v1 throttle time v3 flexible body, but not header: the client does
// not know yet which versions it can read; name of the client's software;
//     features, without those whose minimum is 0
// v4  features whose minimum is 0 (KIP-1022)
// v5  the cluster and the node that the client expects (KIP-1242)
//
// If the client expects a different node or cluster at this address, the response is REBOOTSTRAP_REQUIRED, and the
// client begins again at its bootstrap servers. In proxy mode any node may be behind the address, so only the cluster
// is checked.
//
// The answer to an unknown version has version 0, error 35 and exactly one key: that of this API.
// Clients choose a version from it. franz-go would take a longer list as the final answer.

func init() {
	serve(api{
		key: 18, min: 0, max: 5, handle: handleApiVersions, quick: answeredHere,
		access: free,
		audit:  audit.ReadOnly,
	})
}

// features are the supported features. Every cluster has finalized the highest version of each.
// group.version 1 stands for ConsumerGroupHeartbeat, share.version 2 for share groups with dead-letter
// queues, streams.version 1 for streams groups, and transaction.version 2 for an epoch for each
// transaction (KIP-890). metadata.version has no effect here, but consoles derive the cluster's
// version from it: 33 stands for Kafka 4.4.
var features = []feature{
	{"group.version", 0, 1}, {"metadata.version", 7, 33}, {"share.version", 0, 2}, {"streams.version", 0, 1},
	{"transaction.version", 0, 2},
}

type feature struct {
	name     string
	min, max int16
}

func handleApiVersions(b *Broker, _ context.Context, rc *request.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.SetVersion(rc.Version)
	if k := b.checkClient(rc, req.(*kmsg.ApiVersionsRequest)); k != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, k)
		return resp, nil
	}
	for a := range served() {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = a.key, a.min, a.max
		if a.advertiseFromZero {
			k.MinVersion = 0
		}
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	for _, f := range features {
		if f.min == 0 && rc.Version < 4 {
			continue
		}
		s := kmsg.NewApiVersionsResponseSupportedFeature()
		s.Name, s.MinVersion, s.MaxVersion = f.name, f.min, f.max
		resp.SupportedFeatures = append(resp.SupportedFeatures, s)
	}
	for _, f := range features {
		s := kmsg.NewApiVersionsResponseFinalizedFeature()
		s.Name, s.MinVersionLevel, s.MaxVersionLevel = f.name, f.max, f.max
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, s)
	}
	// Clients ignore -1, and expect an epoch that never decreases, like the index of the metadata
	// log.
	resp.FinalizedFeaturesEpoch = int64(b.env.Cluster.Image().Index)

	b.describeRelay(rc, req.(*kmsg.ApiVersionsRequest), resp)
	return resp, nil
}

// checkClient checks a client's statements about its software, and about the node and the cluster
// that it expects.
func (b *Broker) checkClient(rc *request.Context, req *kmsg.ApiVersionsRequest) error {
	if rc.Version >= 3 && !(softwareName(req.ClientSoftwareName) && softwareName(req.ClientSoftwareVersion)) {
		return kerr.InvalidRequest
	}
	if rc.Version < 5 || req.ClusterID == nil && req.NodeID == -1 {
		return nil
	}
	if req.ClusterID == nil || req.NodeID == -1 {
		return kerr.InvalidRequest // the cluster id and the node id must be given together
	}
	cluster := b.env.Cluster.Image().ClusterID // empty until this node has joined a cluster
	if cluster != "" && *req.ClusterID != cluster || !rc.Mode.ProxyMode && req.NodeID != b.env.Cluster.NodeID() {
		return kerr.RebootstrapRequired
	}
	return nil
}

// unsupportedApiVersions is the answer to an ApiVersions request of a version that is not served
// (KIP-511).
func unsupportedApiVersions() kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.SetVersion(0)
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = 18, 0, apis[18].max
	resp.ApiKeys = append(resp.ApiKeys, k)
	return resp
}

// softwareName checks the name or the version of a client's software. KIP-511 allows letters and
// digits, and - and . between them.
func softwareName(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case (c == '-' || c == '.') && i > 0 && i < len(s)-1:
		default:
			return false
		}
	}
	return s != ""
}
