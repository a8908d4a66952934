package metadata

import (
	"strings"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/config"
)

// Bucket is the cluster's object storage state.
type Bucket struct {
	// Claimed means that the cluster has written its ownership marker to object storage. A node that finds no
	// marker has a wrong URL.
	Claimed bool
	// Restored says that the cluster has got all metadata of a backup.
	Restored bool
	// EarlierGroups says that the backup's groups are spread by coord.EarlierPartitionOf.
	EarlierGroups bool
}

// Bucket returns Image.Bucket.
func (b *Builder) Bucket() Bucket { return b.bucket }

// PutBucket replaces Image.Bucket.
func (b *Builder) PutBucket(to Bucket) { b.bucket, b.changed = to, true }

// Origin names the segment lists in object storage from which a topic's partitions are restored. It never
// changes. Each partition tracks its own restore progress.
type Origin struct {
	// Topic is the id under which the bucket has them. Foreign says that the bucket is that of
	// --restore-from.
	Topic   uuid.UUID
	Foreign bool
	// Term is the first one of the Raft groups. It is far above the records' leader epochs.
	Term uint64
	// Lists has a name for each partition. The name is
	// empty for a partition of which the bucket has nothing.
	Lists []string
}

// Has reports whether a partition has a list. o may be nil.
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
