package bootstrap

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// ClusterID derives a cluster's id from its founders. It has the format of Kafka's ids: 16 bytes in
// base64url, which are 22 characters.
func ClusterID(founders []Founder) string {
	sum := sha256.Sum256(encodeSet(founders))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// Genesis is the first state of a cluster. Every founder derives the same one.
type Genesis struct {
	ClusterID string
	Image     *metadata.Image
	// Checkpoint is the first state of the metadata group: index 1, term 1, its members, and the
	// image.
	Checkpoint wal.Checkpoint
	// Members are the voters and learners of the metadata group.
	Members []multiraft.Member
	// Self is this node's replica id in the metadata group.
	Self uint64
}

// Derive returns the first state of the cluster that founders form. self is the node id of one of
// them.
func Derive(founders []Founder, self int32) (*Genesis, error) {
	set := sorted(founders)
	img := metadata.Empty()
	g := &Genesis{ClusterID: ClusterID(set), Image: img}
	img.ClusterID = g.ClusterID
	img.Index = 1

	// The founders get their replica ids in order of node id, and the first ones vote.
	voters := controller.Voters(len(set))
	cs := &raftpb.ConfState{}
	g.Checkpoint.ConfState = cs
	for i, f := range set {
		if i > 0 && set[i-1].Node == f.Node {
			return nil, fmt.Errorf("bootstrap: node %d is there twice", f.Node)
		}

		n := &metadata.Node{ID: f.Node, Dir: f.Dir, MetadataReplica: uint64(i) + 1, Voter: i < voters}
		img.Nodes[f.Node] = n
		if n.Voter {
			cs.Voters = append(cs.Voters, n.MetadataReplica)
		} else {
			cs.Learners = append(cs.Learners, n.MetadataReplica)
		}
		g.Members = append(g.Members, multiraft.Member{Replica: n.MetadataReplica, Node: f.Node})
		if f.Node == self {
			g.Self = n.MetadataReplica
		}
	}
	if g.Self == 0 {
		return nil, fmt.Errorf("bootstrap: node %d is none of the cluster's %d founders", self, len(set))
	}
	img.NextReplica = uint64(len(set)) + 1

	state, err := controller.EncodeImage(img)
	if err != nil {
		return nil, err
	}
	g.Checkpoint.Index = 1
	g.Checkpoint.Term = 1
	g.Checkpoint.State = state
	return g, nil
}
