package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// parallelLookups is how many partitions' newest object lists are read concurrently.
const parallelLookups = 64

// savedList is the newest list of a partition in the bucket. It names committed records only.
type savedList struct {
	objformat.Saved
	name string // the list's name within the partition's folder in the bucket
}

// continuedBy reports whether a survivor has all records of the list, so that its log may be chosen. A survivor that
// lacks listed records can't have acknowledged records beyond the list.
func (l *savedList) continuedBy(got reply) bool {
	last := l.List.End - 1
	switch {
	case got.Tail.Start > last:
		return true
	case got.Reach.End == 0:
		return false // The replica may be an empty replacement for lost replicas, which has a high term.
	case got.Position.LastTerm > l.Term:
		// A later leader had all committed records, unless an operator has given the list up before.
		return true
	case got.Reach.End <= last:
		return false
	case len(got.Tail.Epochs) == 0 || len(l.List.Epochs) == 0:
		return true // The survivor's epochs are unknown, or all listed records are deleted.
	}
	// The survivor's entry at that offset may be one that was never committed.
	return got.Tail.Epochs.At(last) == l.List.Epochs.At(last)
}

// compareWith excludes the survivors that do not continue a list. If none is left, the partition is recovered from the
// list.
func (s *survey) compareWith(list *savedList) {
	if list.List.End == 0 {
		return
	}
	s.term = max(s.term, list.Term)
	var best survivor
	for _, x := range s.survivors {
		if list.continuedBy(x.reply) && hasBetterLog(x.reply, best.reply) {
			best = x
		}
	}
	if best.Replica == 0 {
		s.list = list
		return
	}
	s.best = best.reply
	s.node = best.node
}

// needsList reports whether a partition's survivors must be compared with its newest object list. That is not done for
// a mirror whose link is running, because a list lacks the mirror's position in the source, and the link copies the
// lost records again. It is done if the link is paused, because that link may never resume.
func needsList(img *metadata.Image, ref metadata.PartitionRef) bool {
	rec := ref.Partition.Recovery
	decided := rec.Import != nil || rec.WithoutBucket || rec.Stage == metadata.Settling
	m := ref.Topic.Mirror
	copies := m.Follows() && !cmp.Or(img.Links[m.Link], &metadata.Link{}).Paused
	return !decided && !copies && ref.Topic.Name != metadata.TransactionTopic
}

// compareWithBucket compares each survey that wanted selects with the partition's newest object list. If the list can't
// be read, it sets the survey's bucketErr.
func (r *round) compareWithBucket(ctx context.Context, surveys []survey, wanted func(*survey) bool) {
	var some []*survey
	for i := range surveys {
		if s := &surveys[i]; needsList(r.img, s.ref) && wanted(s) {
			some = append(some, s)
		}
	}
	if len(some) == 0 {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, callTimeout)
	defer cancel()
	claim, err := r.readClaim(ctx)
	if err != nil || claim.Epoch == 0 {
		for _, s := range some {
			s.bucketErr = err
		}
		return
	}
	_ = objformat.Parallel(r.cfg.Clock, len(some), parallelLookups, func(i int) error {
		some[i].bucketErr = r.compareWithNewest(ctx, some[i], claim)
		return nil // One unreadable list must not hold up the other partitions.
	})
}

// readClaim returns the record of this cluster's ownership of its bucket (the claim), or zero if the cluster has never
// used a bucket. It reads the bucket even if the metadata show no claim, because the surviving metadata may be older
// than the claim.
func (r *round) readClaim(ctx context.Context) (objformat.Owner, error) {
	if r.cfg.Store != nil {
		owner, _, err := objformat.OwnerOf(ctx, r.cfg.Store)
		if err != nil || owner.Cluster == r.img.ClusterID {
			return owner, err
		}
	}
	if r.img.Bucket.Claimed {
		return objformat.Owner{}, fmt.Errorf("node %d %w", r.cfg.Node, errOtherBucket)
	}
	return objformat.Owner{}, nil
}

var errOtherBucket = errors.New("does not find the cluster's bucket: check its --remote-url, and that a directory is mounted")

func (r *round) compareWithNewest(ctx context.Context, s *survey, claim objformat.Owner) error {
	saved, name, err := objformat.NewestList(ctx, r.cfg.Store, objformat.FolderOf(s.ref.Topic.ID, s.ref.Partition.Index))
	// Lists from before the claim belong to the bucket's previous owner, whose logs may differ from this cluster's.
	if err == nil && saved.List.Version > claim.FirstVersion() {
		saved.Shares = nil // The share group state may be large, and does not affect the choice.
		s.compareWith(&savedList{Saved: saved, name: name})
	}
	return err
}
