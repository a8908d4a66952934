package recovery

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// Plan says what the recovery of a cluster from a data directory keeps.
type Plan struct {
	Cluster string
	// Node is the directory's. Keep are the other survivors, and Lost all other nodes.
	Node       int32
	Keep, Lost []int32
	// Majority says that the survivors have most of the votes on the metadata.
	Majority bool
	// Ordered says that an earlier Order waits for the node's start.
	Ordered    bool
	Partitions []Holding

	fs   vfs.FS
	dir  string
	id   bootstrap.Identity
	kept []bootstrap.Founder
	held uint64 // the incarnation of the directory's metadata
}

// Holding says what the survivors have of a partition.
type Holding struct {
	Topic     string
	Partition int32
	// Whole says that they are its majority, and so have all acknowledged records.
	Whole bool
	// Here says that the directory has a sound log, with the offsets from Start to below End.
	Here, Damaged bool
	Start, End    int64
	// Others are the other survivors with a replica.
	Others []int32
}

// Read makes the plan for the data directory of a stopped node, and changes nothing.
func Read(fsys vfs.FS, dir string, keep []int32) (*Plan, error) {
	id, err := bootstrap.ReadIdentity(fsys, dir)
	if err != nil {
		return nil, fmt.Errorf("%s is not the data directory of a node: %w", dir, err)
	}
	if !id.Member() {
		return nil, fmt.Errorf("%s belongs to no cluster: name the data directory of a survivor", dir)
	}
	if err := bootstrap.Refusal(fsys, dir); err != nil {
		return nil, err
	}
	img, logs, err := readLogs(fsys, filepath.Join(dir, bootstrap.WALName))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	if n := img.Nodes[id.Node]; n == nil || n.Dir != id.Dir {
		return nil, fmt.Errorf("%s was removed from its cluster, or has not finished joining it: recover another survivor", dir)
	}
	p := &Plan{Cluster: id.ClusterID, Node: id.Node, Ordered: id.Recovery != nil && img.Incarnation != id.Incarnation, fs: fsys, dir: dir, id: *id, held: img.Incarnation}
	if err := p.divide(img, keep); err != nil {
		return nil, err
	}
	next := controller.Refound(img, 0, img.Index, append([]int32{p.Node}, p.Keep...))
	for _, ref := range partitionsOf(img) {
		var h Holding
		if r, ok := ref.Partition.Held(id.Node, id.Dir); ok {
			h = logs[ref.Partition.LogOf(r)]
		}
		h.Topic, h.Partition = ref.Topic.Name, ref.Partition.Index
		h.Whole = !next.Recovering(h.Topic, h.Partition)
		for _, k := range p.kept {
			if _, ok := ref.Partition.Held(k.Node, k.Dir); ok {
				h.Others = append(h.Others, k.Node)
			}
		}
		p.Partitions = append(p.Partitions, h)
	}
	return p, nil
}

// divide divides the nodes into survivors and lost ones.
func (p *Plan) divide(img *metadata.Image, keep []int32) error {
	all := slices.Sorted(maps.Keys(img.Nodes))
	for _, id := range keep {
		if img.Nodes[id] == nil {
			return fmt.Errorf("--keep %d: %s knows only the nodes %v. If node %[1]d has joined later, recover its directory instead", id, p.dir, all)
		}
	}
	lead := 0
	for _, id := range all {
		n, vote := img.Nodes[id], 1
		switch {
		case id == p.Node:
		case slices.Contains(keep, id):
			p.Keep, p.kept = append(p.Keep, id), append(p.kept, bootstrap.Founder{Node: id, Dir: n.Dir})
		default:
			p.Lost, vote = append(p.Lost, id), -1
		}
		if n.Voter {
			lead += vote
		}
	}
	p.Majority = lead > 0
	return nil
}

// readLogs returns the metadata in a write-ahead log, and what each other log holds, by its id.
func readLogs(fsys vfs.FS, dir string) (img *metadata.Image, logs map[uint64]Holding, err error) {
	logs = map[uint64]Holding{}
	rep, err := wal.Walk(fsys, dir, func(g *wal.GroupReport, read func() ([]raftpb.Entry, error)) error {
		entries, err := read()
		switch {
		case err != nil:
			return err
		case g.Damage != nil:
			logs[g.Group] = Holding{Damaged: true}
		case g.Group == metadata.MetadataGroup:
			m, err := replay(g.Checkpoint, entries, g.Hard.Term)
			img = m.img
			return err
		default:
			start, end, err := partition.Bounds(g.Checkpoint, entries)
			logs[g.Group] = Holding{Here: err == nil && (g.Last > 0 || end > 0), Damaged: err != nil, Start: start, End: end}
		}
		return nil
	})
	switch {
	case err != nil:
	case rep.Corrupt != nil:
		err = rep.Corrupt
	case img == nil:
		err = errNoMetadata
	}
	return img, logs, err
}

// Order has the node carry the plan out at its next start. It replaces one file atomically. The
// caller has held the directory's lock since before Read.
func (p *Plan) Order() error {
	id := p.id
	id.Recovery = &bootstrap.Recovery{From: id.Incarnation, Keep: p.kept}
	if p.Ordered { // other survivors may follow its incarnation already
		id.Recovery.From = p.id.Recovery.From
	} else {
		var b [8]byte
		if _, err := io.ReadFull(rand.Reader, b[:]); err != nil {
			return err
		}
		id.Incarnation = max(binary.BigEndian.Uint64(b[:]), 1)
	}
	return id.Save(p.fs, p.dir)
}

// Cancel takes back an Order that the node has not carried out, or that it follows without having
// got the new metadata.
func (p *Plan) Cancel() error {
	if p.id.Incarnation == p.held {
		return fmt.Errorf("no recovery of %s waits for the node's start, and one that is done can't be undone", p.dir)
	}
	id := p.id
	id.Incarnation, id.Recovery = p.held, nil
	return id.Save(p.fs, p.dir)
}
