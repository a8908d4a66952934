package metadata

import (
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/config"
)

// Bucket is the cluster's object storage state.
type Bucket struct {
	// Claimed means that the cluster has written its ownership marker to object storage. A node that finds no
	// marker has a wrong URL.
	Claimed bool
	// Restored says that the cluster was restored from a backup, and has applied all of the backup's metadata.
	Restored bool
	// EarlierGroups says that the restored backup maps consumer groups to partitions of __consumer_offsets by the
	// rule of earlier releases (coord.EarlierPartitionOf).
	EarlierGroups bool
}

// Bucket returns Image.Bucket.
func (b *Builder) Bucket() Bucket { return b.bucket }

// PutBucket replaces Image.Bucket.
func (b *Builder) PutBucket(to Bucket) { b.bucket, b.changed = to, true }

// Origin names the segment lists in object storage from which a topic's partitions are restored. It never
// changes. Each partition tracks its own restore progress.
type Origin struct {
	// Topic is the topic id under which the segment lists are stored. Foreign says that they are in the bucket of
	// --restore-from instead of the cluster's own.
	Topic   uuid.UUID
	Foreign bool
	// Term is the initial Raft term of the restored partitions. It is far above the leader epochs of the restored
	// records.
	Term uint64
	// Lists holds the name of each partition's segment list, by partition index. For a partition of which the bucket has
	// nothing, the name is empty, or EmptyList if it skips offsets.
	Lists []string
	// At is when the restore began, in Unix milliseconds. Release 0.8.0 leaves it 0.
	At int64
	// Skip is how many offsets each partition leaves unused after its restored records. Clients may still hold the
	// offsets of lost records, and would miss new records that got the same ones. Release 0.8.0 leaves it 0.
	Skip int64
	// Ends holds the end offset of each partition's segment list. It is only set together with Skip.
	Ends []int64
}

// EmptyList stands in Origin.Lists for a list without records, which is not stored. All replicas must agree on whether a
// partition begins with an import, so only the name decides that. Release 0.8.0 does not know Origin.Skip.
const EmptyList = "empty"

// Gap is the range [From, To) of offsets that a restore has left without records.
type Gap struct{ From, To int64 }

// Gap returns the offsets that the restore of a partition skips. o may be nil.
func (o *Origin) Gap(partition int32) Gap {
	if o == nil || int(partition) >= len(o.Ends) {
		return Gap{}
	}
	return Gap{From: o.Ends[partition], To: o.Ends[partition] + o.Skip}
}

// RestoreGap is the unit of Origin.Skip.
const RestoreGap = 1_000_000_000

// Skipped returns how many offsets the restore of a partition skips. o may be nil.
func (o *Origin) Skipped(partition int32) int64 {
	if !o.Has(partition) {
		return 0
	}
	return o.Skip
}

// RestoredAt returns when a Raft group's partition was restored, in Unix milliseconds, or 0 if its topic never was.
// While the restore of its cluster is under way, it returns now.
func (img *Image) RestoredAt(raftGroup uint64, now int64) int64 {
	ref, exists := img.Groups.Get(raftGroup)
	if !exists || ref.Topic.Origin == nil {
		return 0
	}

	switch r := ref.Partition.Recovery; {
	case r.Stage == Restoring:
		return now
	case r.Number == 1: // The restore of a cluster counts as the first recovery.
		return max(r.At, ref.Topic.Origin.At)
	}
	return ref.Topic.Origin.At
}

// Has reports whether a partition has a segment list to restore from. o may be nil.
func (o *Origin) Has(partition int32) bool {
	return o != nil && int(partition) < len(o.Lists) && o.Lists[partition] != ""
}

// FirstTerm returns the term with which a topic's Raft groups are bootstrapped. o may be nil.
func (o *Origin) FirstTerm() uint64 {
	if o == nil {
		return 1
	}
	return o.Term
}

// Tiered reports whether a topic's configs have remote.storage.enable=true.
func Tiered(configs map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(configs[config.RemoteEnable]), "true")
}
