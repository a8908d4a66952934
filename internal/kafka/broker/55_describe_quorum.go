package broker

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// DescribeQuorum (key 55), 0–2. KIP-595, KIP-836, KIP-853.
//
// v1  when the leader last heard from each replica, and when the replica last had everything
// v2  directory ids, nodes and error messages
//
// Only the quorum of the metadata log is described. Its offsets are Raft indexes, and end offsets are exclusive, as in
// Kafka. Every node accepts the request and asks the leader, because only the leader knows the progress of the
// replicas. Chronik's own tools also ask for the nodes that are waiting to rejoin with a new data directory
// (adminapi.ClaimsTag), and for metadata changes that are not known to be committed (adminapi.UndecidedTag).

func init() {
	serve(api{
		key: 55, min: 0, max: 2, handle: handleDescribeQuorum,
		access:    []need{{auth.Describe, auth.Cluster}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleDescribeQuorum(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeQuorumRequest)
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	may, err := b.authorizer.permitCluster(rc, auth.Describe)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		return resp, nil
	}
	resp.ErrorMessage = kmsg.StringPtr("") // empty instead of null, as in Kafka
	if !forMetadataLog(req) {
		for _, t := range req.Topics {
			out := kmsg.NewDescribeQuorumResponseTopic()
			out.Topic = t.Topic
			for _, p := range t.Partitions {
				part := kmsg.NewDescribeQuorumResponseTopicPartition()
				part.Partition = p.Partition
				part.ErrorCode, part.ErrorMessage = b.env.Refusal(rc, kerr.UnknownTopicOrPartition)
				out.Partitions = append(out.Partitions, part)
			}
			resp.Topics = append(resp.Topics, out)
		}
		return resp, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	err = b.describeQuorum(ctx, resp)
	if leader, _ := b.env.Cluster.Leader(metadata.MetadataGroup); err != nil && !rc.FromPeer && leader >= 0 && leader != b.env.Cluster.NodeID() {
		answer, askErr := b.env.AskPeer(ctx, may, leader, req)
		if askErr == nil {
			return answer, nil
		}
		err = fmt.Errorf("%w: %w", kerr.NotLeaderForPartition, askErr)
	}
	var undecided []string
	if err != nil && b.cfg.Undecided != nil {
		undecided = b.cfg.Undecided()
	}
	if err != nil {
		resp.Topics, resp.Nodes = nil, nil
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, withUndecided(err, undecided))
	}
	if adminapi.Has(&req.UnknownTags, adminapi.UndecidedTag) && err != nil {
		adminapi.Put(&resp.UnknownTags, adminapi.UndecidedTag, undecided)
	}
	if adminapi.Has(&req.UnknownTags, adminapi.ClaimsTag) && b.cfg.Directories != nil {
		adminapi.Put(&resp.UnknownTags, adminapi.ClaimsTag, b.cfg.Directories.Claims())
	}
	return resp, nil
}

// withUndecided appends to an error message the metadata changes that are not known to be committed (Config.Undecided),
// for people who use Kafka's tools.
func withUndecided(err error, changes []string) error {
	if len(changes) == 0 {
		return err
	}
	return fmt.Errorf("%w; undecided changes: %s", err, strings.Join(changes, ", "))
}

// forMetadataLog says whether a request names the metadata log and nothing else.
func forMetadataLog(req *kmsg.DescribeQuorumRequest) bool {
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		return false
	}
	return req.Topics[0].Topic == metadata.MetadataTopic && req.Topics[0].Partitions[0].Partition == 0
}

// describeQuorum answers from this node, which must lead the metadata group.
func (b *Broker) describeQuorum(ctx context.Context, resp *kmsg.DescribeQuorumResponse) error {
	if b.cfg.Quorum == nil {
		return kerr.NotLeaderForPartition
	}
	q := b.cfg.Quorum()
	if q == nil {
		return kerr.NotLeaderForPartition
	}
	type answer struct {
		term uint64
		all  []multiraft.Progress
		err  error
	}
	got := make(chan answer, 1)
	q.Progress(func(term uint64, all []multiraft.Progress, err error) { got <- answer{term, all, err} })
	a, err := clock.Recv(b.env.Clock, ctx, got)
	if err != nil {
		return err
	}
	if a.err != nil {
		return a.err
	}
	img := b.env.Cluster.Image()
	part := kmsg.NewDescribeQuorumResponseTopicPartition()
	part.ErrorMessage = kmsg.StringPtr("")
	part.LeaderID, part.LeaderEpoch, part.HighWatermark = b.env.Cluster.NodeID(), int32(a.term), int64(q.Status().Commit)+1
	for _, p := range a.all {
		state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		state.ReplicaID, state.LogEndOffset = p.Node, -1
		state.LastFetchTimestamp, state.LastCaughtUpTimestamp = millisOf(p.Heard), millisOf(p.CaughtUp)
		if p.Match > 0 {
			state.LogEndOffset = int64(p.Match) + 1
		}
		if n := img.Nodes[p.Node]; n != nil {
			state.ReplicaDirectoryID = n.Dir
		}
		if p.Learner {
			part.Observers = append(part.Observers, state)
			continue
		}
		part.CurrentVoters = append(part.CurrentVoters, state)
		if n := img.Nodes[p.Node]; n != nil {
			resp.Nodes = append(resp.Nodes, quorumNode(n))
		}
	}
	t := kmsg.NewDescribeQuorumResponseTopic()
	t.Topic, t.Partitions = metadata.MetadataTopic, append(t.Partitions, part)
	resp.Topics = append(resp.Topics, t)
	return nil
}

// millisOf returns a time as the protocol has it, -1 for the zero time.
func millisOf(t time.Time) int64 {
	if t.IsZero() {
		return -1
	}
	return t.UnixMilli()
}

// quorumNode describes the address at which other nodes reach a voter.
func quorumNode(n *metadata.Node) kmsg.DescribeQuorumResponseNode {
	out := kmsg.NewDescribeQuorumResponseNode()
	out.NodeID = n.ID
	if host, port, err := net.SplitHostPort(n.RaftAddr); err == nil {
		if p, err := strconv.ParseUint(port, 10, 16); err == nil {
			l := kmsg.NewDescribeQuorumResponseNodeListener()
			l.Name, l.Host, l.Port = "RAFT", host, uint16(p)
			out.Listeners = append(out.Listeners, l)
		}
	}
	return out
}
