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

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Plan says what the recovery of a cluster from a data directory keeps.
type Plan struct {
	Cluster string
	// Node is the node that owns the directory. Keep are the other survivors, and Lost all other nodes.
	Node       int32
	Keep, Lost []int32
	// Majority says that the survivors have most of the votes on the metadata.
	Majority bool
	// Bucket says that the cluster has a bucket, which may hold more records than Partitions shows.
	Bucket bool
	// Scheduled says that an earlier recovery is scheduled, and waits for the node's start.
	Scheduled  bool
	Partitions []Holding

	fs   vfs.FS
	dir  string
	id   bootstrap.Identity
	kept []bootstrap.Founder
	held uint64 // the incarnation of the directory's metadata
}

// Holding says which data of a partition the surviving nodes have.
type Holding struct {
	Topic     string
	Partition int32
	// Whole says that the survivors have a majority of the partition's replicas, and so have all acknowledged records.
	Whole bool
	// Here says that the directory has an intact log, with the offsets from Start to below End.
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
	if err := id.CheckFence(dir); err != nil {
		return nil, err
	}
	if err := bootstrap.Refusal(fsys, dir); err != nil {
		return nil, err
	}
	img, logs, err := readLogs(fsys, filepath.Join(dir, bootstrap.WALName))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	if n := img.Nodes[id.Node]; n == nil || n.Dir != id.Dir {
		return nil, fmt.Errorf("%s was removed from its cluster, or has not finished joining it: "+
			"recover another survivor", dir)
	}
	p := &Plan{
		Cluster:   id.ClusterID,
		Node:      id.Node,
		Scheduled: id.Recovery != nil && img.Incarnation != id.Incarnation,
		Bucket:    img.Bucket.Claimed,
		fs:        fsys,
		dir:       dir,
		id:        *id,
		held:      img.Incarnation,
	}
	if err := p.divide(img, keep); err != nil {
		return nil, err
	}
	p.Partitions = p.holdings(img, logs)
	return p, nil
}

// divide divides the other nodes into survivors and lost ones, and counts their votes.
func (p *Plan) divide(img *metadata.Image, keep []int32) error {
	all := slices.Sorted(maps.Keys(img.Nodes))
	for _, id := range keep {
		if img.Nodes[id] == nil {
			return fmt.Errorf("--keep %d: %s knows only the nodes %v. "+
				"If node %[1]d has joined later, recover its directory instead", id, p.dir, all)
		}
	}
	var voters, lostVoters int
	for _, id := range all {
		n := img.Nodes[id]
		if n.Voter {
			voters++
		}
		switch {
		case id == p.Node:
		case slices.Contains(keep, id):
			p.Keep = append(p.Keep, id)
			p.kept = append(p.kept, bootstrap.Founder{Node: id, Dir: n.Dir})
		default:
			p.Lost = append(p.Lost, id)
			if n.Voter {
				lostVoters++
			}
		}
	}
	p.Majority = 2*lostVoters < voters
	return nil
}

// holdings says what the survivors have of each partition. logs describes the logs in this data directory, by log id.
func (p *Plan) holdings(img *metadata.Image, logs map[uint64]Holding) []Holding {
	recovered := controller.Rebootstrap(img, 0, img.Index, append([]int32{p.Node}, p.Keep...))
	var all []Holding
	for _, ref := range partitionsOf(img) {
		var h Holding
		if r, ok := ref.Partition.Held(p.id.Node, p.id.Dir); ok {
			h = logs[ref.Partition.LogOf(r)]
		}
		h.Topic = ref.Topic.Name
		h.Partition = ref.Partition.Index
		h.Whole = !recovered.Recovering(h.Topic, h.Partition)
		for _, k := range p.kept {
			if _, ok := ref.Partition.Held(k.Node, k.Dir); ok {
				h.Others = append(h.Others, k.Node)
			}
		}
		all = append(all, h)
	}
	return all
}

// readLogs returns the metadata in a write-ahead log, and what each other log holds, by its id.
func readLogs(fsys vfs.FS, dir string) (*metadata.Image, map[uint64]Holding, error) {
	var img *metadata.Image
	logs := map[uint64]Holding{}
	report, err := wal.Walk(fsys, dir, func(g *wal.GroupReport, read func() ([]*raftpb.Entry, error)) error {
		entries, err := read()
		if err != nil {
			return err
		}
		switch {
		case g.Damage != nil:
			logs[g.Group] = Holding{Damaged: true}
		case g.Group == metadata.MetadataGroup:
			m, err := replay(g.Checkpoint, entries, g.Hard.GetTerm())
			if err != nil {
				return err
			}
			img = m.img
		default:
			start, end, err := partition.Bounds(g.Checkpoint, entries)
			used := g.Last > 0 || end > 0
			logs[g.Group] = Holding{Here: err == nil && used, Damaged: err != nil, Start: start, End: end}
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	if report.Corrupt != nil {
		return nil, nil, report.Corrupt
	}
	if img == nil {
		return nil, nil, errNoMetadata
	}
	return img, logs, nil
}

// Schedule makes the node execute the plan at its next start. It replaces one file atomically. The
// caller must have held the directory's lock since before Read.
func (p *Plan) Schedule() error {
	id := p.id
	if p.Scheduled {
		// The incarnation stays, because other survivors may follow it already.
		id.Recovery = &bootstrap.Recovery{From: p.id.Recovery.From, Keep: p.kept}
		return id.Save(p.fs, p.dir)
	}
	var random [8]byte
	if _, err := io.ReadFull(rand.Reader, random[:]); err != nil {
		return err
	}
	id.Recovery = &bootstrap.Recovery{From: id.Incarnation, Keep: p.kept}
	id.Incarnation = max(binary.BigEndian.Uint64(random[:]), 1)
	return id.Save(p.fs, p.dir)
}

// Cancel cancels a recovery that the node has not executed yet. It also frees a node that follows the recovery of
// another node, and has not received the new metadata.
func (p *Plan) Cancel() error {
	if p.id.Incarnation == p.held {
		return fmt.Errorf("no recovery of %s waits for the node's start, and one that is done can't be undone", p.dir)
	}
	id := p.id
	id.Incarnation = p.held
	id.Recovery = nil
	return id.Save(p.fs, p.dir)
}

// Unfence lets a stopped node start again that a recovery has excluded. It is fenced again if it still
// reaches the recovered cluster. The caller must hold the directory's lock.
func Unfence(fsys vfs.FS, dir string) error {
	id, err := bootstrap.ReadIdentity(fsys, dir)
	if err != nil {
		return fmt.Errorf("%s is not the data directory of a node: %w", dir, err)
	}
	if id.Fence == nil {
		return fmt.Errorf("%s is not fenced, so nothing was changed", dir)
	}
	id.Fence = nil
	return id.Save(fsys, dir)
}
