package metadata

import (
	"strings"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/config"
)

// Bucket is the cluster's relation to its object store.
type Bucket struct {
	// Claimed says that a bucket has the cluster's claim. A node that finds none has a wrong URL.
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

// Origin says from which lists in a bucket a topic's partitions get their first records. It never
// changes. Each partition knows by itself whether it has them all.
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

// FirstTerm returns the term with which a topic's Raft groups are founded. o may be nil.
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
