package objformat

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// The folders at the top of a bucket.
const (
	Owners        = "owner/"
	Images        = "images/"
	Backups       = "backups/"
	DeletedTopics = "deleted/"
	Topics        = "topics/"
)

// Folder is the key prefix of one partition's objects.
type Folder string

// FolderOf returns the folder of a partition.
func FolderOf(topic uuid.UUID, partition int32) Folder {
	return Folder(fmt.Sprintf("%s%s/%d/", Topics, topic, partition))
}

// Key returns the key of a name in the folder.
func (f Folder) Key(name string) string { return string(f) + name }

// Saved is the stored document from which a partition is restored.
type Saved struct {
	List List
	// Term is the Raft term of the leader that saved the document.
	Term uint64
	// Shares is the state of share groups (package share). It may be ahead of the list.
	Shares []byte `json:",omitempty"`
}

// Numbered returns the name of a list or an image. The highest number comes first in a listing.
func Numbered(n int64) string { return fmt.Sprintf("%016x", math.MaxInt64-n) }

// NumberOf is the reverse of Numbered. It returns 0 for a name in any other format.
func NumberOf(name string) int64 {
	if n, err := strconv.ParseInt(name, 16, 64); err == nil && Numbered(math.MaxInt64-n) == name {
		return max(math.MaxInt64-n, 0)
	}
	return 0
}

// Highest returns the highest number in a folder of lists or images, 0 if there is none.
func Highest(ctx context.Context, s objstore.Store, folder string) (n int64, err error) {
	err = objstore.Each(ctx, s, folder, func(name string) error {
		if n = NumberOf(name); n > 0 {
			return io.EOF
		}
		return nil
	})
	if n > 0 {
		return n, nil
	}
	return 0, err
}

// NewestList returns the list with the highest version in a folder, and its name there. The name is
// empty if the folder has no list.
func NewestList(ctx context.Context, s objstore.Store, f Folder) (saved Saved, name string, err error) {
	version, err := Highest(ctx, s, f.Key(Lists))
	if err != nil || version == 0 {
		return Saved{}, "", err
	}
	name = Lists + Numbered(version)
	saved, err = Get[Saved](ctx, s, f.Key(name))
	return saved, name, err
}

// Prune deletes the lists or images below a number.
func Prune(ctx context.Context, s objstore.Store, folder string, below int64) error {
	return objstore.Each(ctx, s, folder, func(name string) error {
		if n := NumberOf(name); n > 0 && n < below {
			return s.Delete(ctx, folder+name)
		}
		return nil
	})
}

// PinName returns the name under which a Folder has a version of its list for a backup.
func PinName(backup string, version int64) string {
	return fmt.Sprintf("%s%s.%x", Pins, backup, version)
}

// Owner is a cluster's claim to a bucket. A restored cluster takes it over with the next epoch.
type Owner struct {
	Epoch   int64 `json:"Life"`
	Cluster string
}

const ownerForm = "%06d-%s"

// Key returns the key of the claim.
func (o Owner) Key() string { return Owners + fmt.Sprintf(ownerForm, o.Epoch, o.Cluster) }

// FirstVersion is above the versions of all lists of earlier epochs.
func (o Owner) FirstVersion() int64 { return o.Epoch << 44 }

// Runs returns the name prefix, in Owners, of the objects with which the processes on a data
// directory announce that they are running.
func (o Owner) Runs(dir uuid.UUID) string { return fmt.Sprintf("run-%d-%s-", o.Epoch, dir) }

// Copied is the name, in Owners, of the object which records that a copy of the cluster has used
// the bucket.
func (o Owner) Copied() string { return fmt.Sprintf("copied-%d", o.Epoch) }

// Recovered is the name, in Owners, of the object which records that a recovery has replaced an incarnation
// of the cluster.
func (o Owner) Recovered(incarnation uint64) string {
	return fmt.Sprintf("recovered-%d-%x", o.Epoch, incarnation)
}

const restoredForm = "restored-%d-%s"

// Restored is the name, in Owners, of the object which records that the owner has completed its takeover from a backup.
func (o Owner) Restored(from Backup) string { return fmt.Sprintf(restoredForm, o.Epoch, from.ID()) }

// LastRestore returns the epoch of the last completed takeover from a backup, or 0. names are those in Owners.
func LastRestore(names []string, from Backup) (last int64) {
	for _, name := range names {
		var epoch int64
		var id string
		_, err := fmt.Sscanf(name, restoredForm, &epoch, &id)
		if err == nil && id == from.ID() {
			last = max(last, epoch)
		}
	}
	return last
}

// EpochOf returns the epoch with which a cluster has last claimed the bucket, or 0. names are those in Owners.
func EpochOf(names []string, cluster string) (last int64) {
	for _, name := range names {
		var o Owner
		_, err := fmt.Sscanf(name, ownerForm, &o.Epoch, &o.Cluster)
		if err == nil && o.Cluster == cluster {
			last = max(last, o.Epoch)
		}
	}
	return last
}

// OwnerOf returns the claim with the highest epoch, or zero, and all names in Owners. If clusters
// have claimed that epoch at the same time, Cluster names them all, so that none is the owner.
func OwnerOf(ctx context.Context, s objstore.Store) (last Owner, names []string, err error) {
	names, err = objstore.Names(ctx, s, Owners)
	for _, name := range names {
		var o Owner
		if _, err := fmt.Sscanf(name, ownerForm, &o.Epoch, &o.Cluster); err == nil {
			if o.Epoch == last.Epoch {
				o.Cluster += " and " + last.Cluster
			}
			last = o
		}
	}
	return last, names, err
}

// Manifest describes a cluster at one time.
type Manifest struct {
	Image  []byte // controller.EncodeImage, without nodes and topics
	Topics []Topic
}

// Topic is a topic in a Manifest.
type Topic struct {
	Name        string
	ID          uuid.UUID
	Configs     map[string]string
	Replication int
	// Provisional is metadata.Partition.Provisional.
	Provisional bool `json:",omitempty"`
	// Partitions holds zero Pins unless the manifest belongs to a backup. The newest list of each
	// partition is used then.
	Partitions []Pin
	// Mirror is the topic's metadata.Mirror, which is null if the topic has never been a mirror. Only recoveries read
	// it, and release 0.4.0 leaves it out.
	Mirror json.RawMessage `json:",omitempty"`
}

// Pin refers to a Saved in the bucket, and summarizes it.
type Pin struct {
	Name       string `json:",omitempty"` // in the partition's folder; empty if it has none
	Term       uint64 `json:",omitempty"`
	End, Bytes int64  `json:",omitempty"`
	Tiered     bool   `json:",omitempty"`
}

// Pin returns the Pin for s, which is stored under name.
func (s *Saved) Pin(name string) Pin {
	return Pin{Name: name, Term: s.Term, End: s.List.End, Bytes: s.List.Bytes(), Tiered: s.List.Mode == Tiered}
}

// Deleted notes when a topic was found deleted. The name is empty if no image had the topic.
type Deleted struct {
	Topic
	At time.Time
}
