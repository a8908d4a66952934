package reconcile

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// leftovers deletes the logs and directories of replicas that the image deleted while this node was
// down, or that the node had only partly deleted when it stopped.
type leftovers struct {
	cfg        *Config
	departures *departures
	// logs says that there may be logs without a replica: at the start, after replicas have moved
	// or their topics were deleted, and until none is found.
	logs bool
	// dirs are the directories found at the start that must still be examined, by the id of the replica's log. The map
	// is nil until the directories have been listed.
	dirs map[uint64]string
	// logless marks the entries of dirs that belong to this node's replicas but have no log.
	logless map[uint64]bool
	// saved is the index of an image that is known to be durable.
	saved uint64
}

// saveImage returns once a restart begins with img or a later image. The log of a replica that img
// lacks is removed only after that. Otherwise this could happen:
//  1. The write-ahead log records the removal, and later recycles the file with that record.
//  2. The node restarts from an older image, which still has the replica.
//  3. The node creates the replica again, without its votes and records (rule 4 of
//     docs/internals/raft.md).
func (l *leftovers) saveImage(ctx context.Context, img *metadata.Image) error {
	if l.saved >= img.Index {
		return nil
	}
	saved, err := l.cfg.Metadata.Save(ctx)
	if err != nil {
		return fmt.Errorf("saving the metadata: %w", err)
	}
	l.saved = saved
	return nil
}

// deleteLogs deletes logs whose replica the image does not have any more. A log that the image does
// not know yet (its id is not below NextGroup) stays, because the image may be older than the log.
func (l *leftovers) deleteLogs(ctx context.Context, img *metadata.Image) {
	if !l.logs {
		return
	}
	l.logs = false
	cfg := l.cfg
	var held map[uint64]bool
	var dirs map[uint64]string
	var gone []uint64
	asked := map[leftover]bool{}
	for _, log := range cfg.Logs.Groups() {
		if log == metadata.MetadataGroup || isFoundersLog(img, log, cfg.Node, cfg.Dir) {
			continue
		}
		if log >= img.NextGroup {
			l.logs = true
			continue
		}
		if held == nil { // only needed for replicas that were added later, or are gone
			held = logsOf(img, cfg.Node, cfg.Dir)
		}
		if held[log] {
			continue
		}
		l.logs = true
		if dirs == nil {
			var err error
			if dirs, err = cfg.Partitions.Directories(img); err != nil {
				cfg.Logger.Error("can't determine which replicas' logs are left over", "error", err)
				return
			}
		}
		raftGroup := partitionOf(img, log, dirs[log])
		if l.departs(img, raftGroup) {
			continue // The log is deleted with its open replica, about which departures is already asking.
		}
		x := leftover{raftGroup: raftGroup, log: log}
		asked[x] = true
		if raftGroup == 0 || l.departures.mayDelete(x) {
			gone = append(gone, log)
		}
	}
	l.departures.keepLogs(asked)
	if len(gone) == 0 {
		return
	}
	if err := l.saveImage(ctx, img); err == nil {
		cfg.Partitions.DeleteLogs(gone, dirs)
	} else if ctx.Err() == nil {
		cfg.Logger.Error("deleting the logs of replicas", "error", err)
	}
}

// departs says whether a replica is open for a Raft group that the image does not give to this node
// any more.
func (l *leftovers) departs(img *metadata.Image, raftGroup uint64) bool {
	replica, open := l.cfg.OpenReplica(raftGroup)
	if !open {
		return false
	}
	held, ok := img.Groups.At(raftGroup).Partition.Held(l.cfg.Node, l.cfg.Dir)
	return !ok || held.ID != replica
}

// partitionOf returns the Raft group of the partition to which a log belonged, 0 if the partition
// does not exist any more. The name of the replica's directory has the topic, the partition and the
// log: TOPIC/PARTITION.LOG.
func partitionOf(img *metadata.Image, log uint64, dir string) (raftGroup uint64) {
	if _, ok := img.Groups.Get(log); ok {
		return log // a Raft group's initial replicas use the group's id as their log id
	}
	topic := img.Topics.At(filepath.Base(filepath.Dir(dir)))
	index, _, _ := strings.Cut(filepath.Base(dir), ".")
	i, err := strconv.Atoi(index)
	if err != nil || topic == nil || i >= len(topic.Partitions) {
		return 0
	}
	if log < topic.Partitions[i].Group {
		return 0 // Ids only grow, so the log belonged to an earlier topic of this name.
	}
	return topic.Partitions[i].Group
}

// isFoundersLog says whether a log is that of a partition's initial replica which the node still holds: its id is that
// of the Raft group.
func isFoundersLog(img *metadata.Image, log uint64, node int32, dir uuid.UUID) bool {
	ref, ok := img.Groups.Get(log)
	if !ok {
		return false
	}
	replica, ok := ref.Partition.Held(node, dir)
	return ok && ref.Partition.LogOf(replica) == log
}

// deleteDirectories deletes directories of replicas whose log is gone: the node stopped after it
// had removed the log and before it had removed the files. Directories are listed once, at the
// start. Those that the image does not know yet, or that still have a log, are examined again with
// the next image. So is the directory of a replica that has lost its log and does not open.
func (l *leftovers) deleteDirectories(ctx context.Context, img *metadata.Image) {
	cfg := l.cfg
	if l.dirs == nil {
		var err error
		if l.dirs, err = cfg.Partitions.Directories(img); err != nil {
			cfg.Logger.Error("can't list the directories of replicas; it is tried again with the next change of the metadata", "error", err)
			return
		}
	}
	if len(l.dirs) == 0 {
		return
	}
	held := logsOf(img, cfg.Node, cfg.Dir)
	for _, log := range slices.Sorted(maps.Keys(l.dirs)) {
		switch hasLog := cfg.Logs.Group(log) != nil; {
		case held[log] && hasLog:
			delete(l.dirs, log) // it is in use, and will be deleted together with its replica
		case held[log]:
			l.logless[log] = true
		case log < img.NextGroup && !hasLog:
			// The image is saved first: a restart with an older image would create the replica again. Other directories
			// are removed at once, because the save may need their space.
			if l.logless[log] && l.saveImage(ctx, img) != nil {
				return
			}
			cfg.Logger.Info("removing the directory of a deleted replica", "dir", l.dirs[log])
			cfg.Partitions.Discard(l.dirs[log])
			delete(l.dirs, log)
		}
	}
}

// logsOf returns the logs of all replicas that the image gives to a node's directory, including
// those that a recovery has set aside.
func logsOf(img *metadata.Image, node int32, dir uuid.UUID) map[uint64]bool {
	logs := map[uint64]bool{}
	for _, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			if replica, ok := p.Held(node, dir); ok {
				logs[p.LogOf(replica)] = true
			}
			for _, survivor := range p.Recovery.SetAside() {
				if survivor.Node == node && survivor.Dir == dir {
					logs[p.LogOf(survivor)] = true
				}
			}
		}
	}
	return logs
}
