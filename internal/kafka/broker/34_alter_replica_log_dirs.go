package broker

import (
	"context"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AlterReplicaLogDirs (key 34), 1–2. KIP-113.
//
// v2  flexible
//
// A node has one data directory. A request to move a replica there succeeds without doing anything.
// Any other directory gets LOG_DIR_NOT_FOUND (57), as from a Kafka broker with one directory.

func init() {
	serve(api{
		key: 34, min: 1, max: 2, handle: handleAlterReplicaLogDirs,
		access:    []need{{auth.Alter, auth.Cluster}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleAlterReplicaLogDirs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AlterReplicaLogDirsRequest)
	resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	may, refused := b.authorizer.permitCluster(rc, auth.Alter)
	if refused == nil {
		var answer kmsg.Response
		var forwarded bool
		answer, forwarded, refused = b.front.route(ctx, rc, may, req)
		if forwarded {
			return answer, nil
		}
	}
	img := b.env.Cluster.Image()
	for i := range req.Dirs {
		for _, t := range req.Dirs[i].Topics {
			out := kmsg.NewAlterReplicaLogDirsResponseTopic()
			out.Topic = t.Topic
			for _, index := range t.Partitions {
				p := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				err := refused
				if err == nil {
					err = b.checkLogDir(img.Topics.At(t.Topic), index, req.Dirs[i].Dir)
				}
				p.Partition = index
				p.ErrorCode, _ = b.env.Refusal(rc, err)
				out.Partitions = append(out.Partitions, p)
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	return resp, nil
}

// checkLogDir returns nil if this node has a replica of the partition in dir.
func (b *Broker) checkLogDir(t *metadata.Topic, index int32, dir string) error {
	if b.cfg.DataDir == nil || filepath.Clean(dir) != b.cfg.DataDir.Path() {
		return kerr.LogDirNotFound
	}
	if t == nil {
		return kerr.UnknownTopicOrPartition
	}
	p, kerror := request.FindPartition(t, index)
	if kerror != nil {
		return kerror
	}
	if _, ok := b.env.Partitions.Replica(p.Group); !ok {
		return kerr.ReplicaNotAvailable
	}
	return nil
}
