package recovery

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/wal"
)

// survivingMetadata are a node's metadata if all entries of their log count as committed.
type survivingMetadata struct {
	multiraft.Position
	img *metadata.Image
}

// replay applies the entries behind a checkpoint of the metadata. term is that of the hard state.
func replay(cp wal.Checkpoint, entries []raftpb.Entry, term uint64) (m survivingMetadata, err error) {
	machine, err := controller.NewStateMachine(controller.MachineConfig{}, cp.Index, cp.Term, cp.State)
	if err == nil {
		err = machine.Apply(entries)
	}
	if err != nil {
		return m, err
	}
	m.Term, m.img = term, machine.Image()
	m.LastIndex, m.LastTerm = machine.Applied()
	return m, nil
}

var errNoMetadata = errors.New("the node's copy of the cluster's metadata is damaged or missing: recover another survivor, " +
	"or save the records with chronik log dump --committed")

func readMetadata(log *wal.Log) (survivingMetadata, error) {
	g := log.Group(metadata.MetadataGroup)
	if g == nil || g.Damage() != nil {
		return survivingMetadata{}, errNoMetadata
	}
	cp := g.Checkpoint()
	var entries []raftpb.Entry
	for next, end := cp.Index+1, g.LastIndex()+1; next < end; {
		more, err := g.Entries(next, end, math.MaxUint64)
		if err != nil {
			return survivingMetadata{}, err
		}
		entries, next = append(entries, more...), next+uint64(len(more))
	}
	return replay(cp, entries, g.HardState().Term)
}

// encode returns term, last term and last index, big endian, and then the image.
func (m survivingMetadata) encode() ([]byte, error) {
	img, err := controller.EncodeImage(m.img)
	be := binary.BigEndian
	return append(be.AppendUint64(be.AppendUint64(be.AppendUint64(nil, m.Term), m.LastTerm), m.LastIndex), img...), err
}

func decodeMetadata(b []byte) (m survivingMetadata, err error) {
	if len(b) < 24 {
		return m, io.ErrUnexpectedEOF
	}
	be := binary.BigEndian
	m.Term, m.LastTerm, m.LastIndex = be.Uint64(b), be.Uint64(b[8:]), be.Uint64(b[16:])
	m.img, err = controller.DecodeImage(b[24:])
	return m, err
}

// Founding has what Found needs of a node that is starting.
type Founding struct {
	Identity bootstrap.Identity
	WAL      *wal.Log
	Clock    clock.Clock
	Logger   *slog.Logger
	Peers    Caller
	// Invite tells a node this node's identity (bootstrap.Identity.Following), and connects to it.
	Invite func(ctx context.Context, n *metadata.Node) error
	// Stage is called with a description of each wait.
	Stage func(waitingFor string)
}

// Found founds the incarnation that Order has written, unless there is none or that is done. It
// waits for all other survivors until ctx ends. The metadata's replica must not run yet.
func Found(ctx context.Context, f Founding) error {
	id := f.Identity
	if id.Recovery == nil {
		return nil
	}
	own, err := readMetadata(f.WAL)
	if err != nil || own.img.Incarnation == id.Incarnation {
		return err
	}
	best, term, index := own, own.Term, own.LastIndex
	for _, kept := range id.Recovery.Keep {
		m, err := f.fetch(ctx, cmp.Or(own.img.Nodes[kept.Node], &metadata.Node{ID: kept.Node}))
		if err != nil {
			return err
		}
		if term, index = max(term, m.Term), max(index, m.LastIndex); m.Compare(best.Position) > 0 {
			best = m
		}
	}
	var survivors []int32
	for _, s := range append([]bootstrap.Founder{{Node: id.Node, Dir: id.Dir}}, id.Recovery.Keep...) {
		if n := best.img.Nodes[s.Node]; n == nil || n.Dir != s.Dir {
			return fmt.Errorf("node %d had been removed from the cluster before the majority was lost: run chronik recover again, without it", s.Node)
		}
		survivors = append(survivors, s.Node)
	}
	f.Logger.Warn("recovering the cluster: all other nodes are removed", "survivors", survivors)
	return Install(f.WAL, controller.Refound(best.img, id.Incarnation, index+metadata.RecoveryGap, survivors), term+metadata.RecoveryGap)
}

// fetch has a node follow the new incarnation, and returns its metadata.
func (f *Founding) fetch(ctx context.Context, n *metadata.Node) (survivingMetadata, error) {
	f.Stage(fmt.Sprintf("node %d, which the recovery keeps", n.ID))
	for warned := f.Clock.Now(); ; {
		limited, cancel := clock.WithTimeout(ctx, f.Clock, callTimeout)
		var body []byte
		err := f.Invite(limited, n)
		if err == nil {
			body, err = f.Peers.Call(limited, n.ID, MetadataMethod, nil)
		}
		if cancel(); err == nil {
			return decodeMetadata(body)
		}
		if f.Clock.Now().Sub(warned) >= warnAfter {
			warned = f.Clock.Now()
			f.Logger.Warn("the recovery waits for a node of --keep: start it with this release. If it is lost too, run chronik recover again without it. "+
				"If it was recovered itself, or its cluster works, stop this node and run chronik recover --cancel. "+
				"If it follows a cancelled recovery, run --cancel on its directory", "node", n.ID, "error", err)
		}
		if err := clock.Sleep(ctx, f.Clock, 4*roundPause); err != nil {
			return survivingMetadata{}, err
		}
	}
}

// Install replaces the metadata's log by an image, whose nodes become the members. It does not wait
// until that is durable, because all that follows from it is written later to the same log.
func Install(log *wal.Log, img *metadata.Image, term uint64) error {
	state, err := controller.EncodeImage(img)
	if err != nil {
		return err
	}
	cp := wal.Checkpoint{Index: img.Index, Term: term, State: state}
	for _, id := range slices.Sorted(maps.Keys(img.Nodes)) {
		if n := img.Nodes[id]; n.Voter {
			cp.ConfState.Voters = append(cp.ConfState.Voters, n.MetadataReplica)
		} else {
			cp.ConfState.Learners = append(cp.ConfState.Learners, n.MetadataReplica)
		}
	}
	log.Append(wal.Write{Group: metadata.MetadataGroup, Install: &cp, HardState: raftpb.HardState{Term: term, Commit: cp.Index}, Sync: true})
	return nil
}
