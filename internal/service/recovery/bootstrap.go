package recovery

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// BootstrapConfig has the parts of a starting node that Bootstrap needs.
type BootstrapConfig struct {
	Identity bootstrap.Identity
	WAL      *wal.Log
	Clock    clock.Clock
	Logger   *slog.Logger
	Peers    rpc.Caller
	// Store is the node's bucket, or nil.
	Store objstore.Store
	// Invite sends a node this node's identity (bootstrap.Identity.Following), and connects to it.
	Invite func(ctx context.Context, n *metadata.Node) error
	// CheckFence fails if a node in the given metadata has already recovered the cluster without this node. It may be
	// nil.
	CheckFence func(*metadata.Image) error
	// Stage is called with a description of each wait.
	Stage func(waitingFor string)
}

// Bootstrap starts the cluster incarnation that Plan.Schedule has written, unless there is none or it has already been
// bootstrapped. It waits for all other survivors until ctx ends. The metadata's replica must not run yet.
func Bootstrap(ctx context.Context, f BootstrapConfig) error {
	id := f.Identity
	if id.Recovery == nil {
		return nil
	}
	own, err := readMetadata(f.WAL)
	if err != nil {
		return err
	}
	if own.img.Incarnation == id.Incarnation {
		return nil
	}
	if f.CheckFence != nil {
		if err := f.CheckFence(own.img); err != nil {
			return err
		}
	}
	copies := []survivingMetadata{own}
	for _, kept := range id.Recovery.Keep {
		m, err := f.awaitMetadata(ctx, cmp.Or(own.img.Nodes[kept.Node], &metadata.Node{ID: kept.Node}))
		if err != nil {
			return err
		}
		copies = append(copies, m)
	}
	best, term, index := bestMetadata(copies)
	survivors, err := survivorsIn(best, id)
	if err != nil {
		return err
	}
	knownLinks := best.Links
	best = f.withBucket(ctx, best)
	if err := ctx.Err(); err != nil { // The node stops, and asks the bucket again at its next start.
		return err
	}
	best, mirrors := pauseMirrors(best, knownLinks)
	for _, t := range mirrors {
		f.Logger.Warn("the recovery pauses a mirror's link: run chronik link resume, or chronik link promote --force",
			"link", t.Mirror.Link, "topic", t.Name, "note", t.Mirror.Note)
	}
	index = max(index, best.Index+metadata.RecoveryGap)
	f.Logger.Warn("recovering the cluster: all other nodes are removed", "survivors", survivors)
	return Install(f.WAL, controller.Rebootstrap(best, id.Incarnation, index, survivors), term)
}

// bestMetadata chooses the copy of the metadata with which the cluster continues: the one whose log is most up to date,
// and the first among equals. The returned term and index are far above those of all copies, because the lost nodes may
// have used higher terms and indexes.
func bestMetadata(copies []survivingMetadata) (img *metadata.Image, term, index uint64) {
	best := copies[0]
	for _, m := range copies {
		term = max(term, m.Term)
		index = max(index, m.LastIndex)
		if m.Compare(best.Position) > 0 {
			best = m
		}
	}
	return best.img, term + metadata.RecoveryGap, index + metadata.RecoveryGap
}

// survivorsIn returns the nodes that a recovery keeps, beginning with the one that runs it. Each of them must be a
// member of the chosen metadata, with the same data directory.
func survivorsIn(img *metadata.Image, id bootstrap.Identity) ([]int32, error) {
	founder := bootstrap.Founder{Node: id.Node, Dir: id.Dir}
	var survivors []int32
	for _, s := range append([]bootstrap.Founder{founder}, id.Recovery.Keep...) {
		if n := img.Nodes[s.Node]; n == nil || n.Dir != s.Dir {
			return nil, fmt.Errorf("node %d had been removed from the cluster before the majority was lost: "+
				"run chronik recover again, without it", s.Node)
		}
		survivors = append(survivors, s.Node)
	}
	return survivors, nil
}

const waitsForKeptNode = "the recovery waits for a node of --keep: start it with this release. " +
	"If it is lost too, run chronik recover again without it. " +
	"If it was recovered itself, or its cluster works, stop this node and run chronik recover --cancel. " +
	"If it follows a cancelled recovery, run --cancel on its directory"

// awaitMetadata returns the metadata of another survivor. It tries again until ctx ends.
func (f *BootstrapConfig) awaitMetadata(ctx context.Context, n *metadata.Node) (survivingMetadata, error) {
	f.Stage(fmt.Sprintf("node %d, which the recovery keeps", n.ID))
	warned := f.Clock.Now()
	for {
		body, err := f.fetchMetadata(ctx, n)
		if err == nil {
			return decodeMetadata(body)
		}
		if f.Clock.Now().Sub(warned) >= warnAfter {
			warned = f.Clock.Now()
			f.Logger.Warn(waitsForKeptNode, "node", n.ID, "error", err)
		}
		if err := clock.Sleep(ctx, f.Clock, pollPause); err != nil {
			return survivingMetadata{}, err
		}
	}
}

// fetchMetadata makes a node follow the new incarnation, and returns its encoded metadata.
func (f *BootstrapConfig) fetchMetadata(ctx context.Context, n *metadata.Node) ([]byte, error) {
	ctx, cancel := clock.WithTimeout(ctx, f.Clock, callTimeout)
	defer cancel()
	if err := f.Invite(ctx, n); err != nil {
		return nil, err
	}
	return f.Peers.Call(ctx, n.ID, rpc.MethodSurvivingMetadata, nil)
}

// Install replaces the metadata's log by an image, whose nodes become the members. It does not wait
// until that is durable, because all that follows from it is written later to the same log.
func Install(log *wal.Log, img *metadata.Image, term uint64) error {
	state, err := controller.EncodeImage(img)
	if err != nil {
		return err
	}
	cp := wal.Checkpoint{Index: img.Index, Term: term, ConfState: &raftpb.ConfState{}, State: state}
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		if n := img.Nodes[id]; n.Voter {
			cp.ConfState.Voters = append(cp.ConfState.Voters, n.MetadataReplica)
		} else {
			cp.ConfState.Learners = append(cp.ConfState.Learners, n.MetadataReplica)
		}
	}
	log.Append(wal.Write{
		Group:     metadata.MetadataGroup,
		Install:   &cp,
		HardState: &raftpb.HardState{Term: new(term), Commit: new(cp.Index)},
		Sync:      true,
	})
	return nil
}
