package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

var (
	// ErrUnclaimed says that the cluster is about to claim the bucket.
	ErrUnclaimed = errors.New("the cluster has not claimed its bucket yet")
	// ErrForeign is matched by the error for a bucket that another cluster has claimed.
	ErrForeign = errors.New("the bucket and prefix belong to another cluster")

	errOtherBucket = errors.New("the cluster has used another bucket or prefix: " +
		"give all nodes the same --remote-url, and mount it if it is a directory; " +
		"if that bucket is lost, start them once with --take-over")
	errCopied = errors.New("a cluster and a copy of its data directories have both used this bucket and prefix, " +
		"so neither writes or deletes there")
	errRecovered = errors.New("the cluster was recovered without this node, so it neither writes nor deletes in the bucket")
)

// ownership is what the bucket and the metadata say about the bucket's owner.
type ownership struct {
	owner objformat.Owner // the claim with the highest epoch, or zero
	marks []string        // the names of all objects under objformat.Owners

	cluster     string // the id of this node's cluster
	claimed     bool   // this cluster has claimed a bucket, though perhaps another one
	incarnation uint64 // identifies the cluster's last disaster recovery, or is 0
}

// checkOwner returns nil if this cluster may write and delete in the bucket.
func checkOwner(o ownership) error {
	foreign := o.owner.Epoch > 0 && o.owner.Cluster != o.cluster
	switch {
	case foreign && o.claimed:
		return fmt.Errorf("%w, %s: this node's --remote-url is wrong, "+
			"or that cluster was restored with --take-over and this one must stop", ErrForeign, o.owner.Cluster)
	case foreign:
		return fmt.Errorf("%w, %s: put another prefix into --remote-url, "+
			"or replace that cluster with --restore and --take-over", ErrForeign, o.owner.Cluster)
	case !o.claimed:
		return ErrUnclaimed
	case o.owner.Epoch == 0:
		return errOtherBucket
	case slices.Contains(o.marks, o.owner.Copied()):
		return copiedError(o.owner)
	case slices.Contains(o.marks, o.owner.Recovered(o.incarnation)):
		// This does not stop the node, because a recovery drill with the original's URL writes the fencing object too.
		return fmt.Errorf("%w: after a real recovery, start this node with an empty --data-dir, but NOT after a drill or a mistake: "+
			"stop the recovered nodes for good, and then delete the object %s",
			errRecovered, objformat.Owners+o.owner.Recovered(o.incarnation))
	}
	return nil
}

func copiedError(o objformat.Owner) error {
	return fmt.Errorf("%w: stop the copy for good, and then delete the object %s", errCopied, objformat.Owners+o.Copied())
}

// fenceAncestors writes the fencing objects that keep the nodes from before the cluster's disaster recoveries (earlier
// incarnations) out of the bucket.
func (s *Service) fenceAncestors(ctx context.Context, state *BucketState) {
	for _, earlier := range s.Image().RecoveredFrom() {
		if note := state.Owner.Recovered(earlier); !slices.Contains(state.marks, note) {
			// The next Refresh tries again, and the uploads report a bucket that takes no writes.
			_ = objformat.Put(ctx, s.store, objformat.Owners+note, s.Node)
		}
	}
}

// presence describes this process's mark, an object in the bucket that shows that the process is running.
//
// A cluster and a copy of its data directories have the same id and the same owner epoch, so checkOwner can't tell them
// apart. Each process therefore writes a mark, and deletes the other marks of its data directory. A process can only
// delete a mark that it has seen. So if another mark has replaced this one, two processes have run at the same time.
// The late requests of a predecessor never have that effect.
type presence struct {
	nonce   int64 // the random suffix of the mark's name
	written bool  // the mark has been in the bucket
}

type presenceAction int

const (
	keepMark presenceAction = iota
	writeMark
	reportCopy
)

// decidePresence decides what a process does about its mark, whose name is own. It also returns
// the other marks of the same data directory, which are those that begin with prefix.
func decidePresence(marks []string, prefix, own string, written bool) (do presenceAction, others []string) {
	for _, name := range marks {
		if name != own && strings.HasPrefix(name, prefix) {
			others = append(others, name)
		}
	}
	switch {
	case slices.Contains(marks, own):
		return keepMark, others
	case written && len(others) > 0:
		return reportCopy, others
	}
	return writeMark, others
}

// showPresence writes this process's mark, and deletes the others of its data directory. It
// returns an error only if it finds that a copy of the cluster runs.
func (s *Service) showPresence(ctx context.Context, state *BucketState) error {
	prefix := state.Owner.Runs(s.Dir)
	own := fmt.Sprintf("%s%x", prefix, s.presence.nonce)
	do, others := decidePresence(state.marks, prefix, own, s.presence.written)
	switch do {
	case reportCopy:
		// If the fencing object can't be written, written stays set, and the next Refresh tries again.
		if err := objformat.Put(ctx, s.store, objformat.Owners+state.Owner.Copied(), s.Node); err == nil {
			s.presence.written = false
		}
		return copiedError(state.Owner)
	case writeMark:
		if err := objformat.Put(ctx, s.store, objformat.Owners+own, nil); err != nil {
			s.presence.written = false
			return nil // The uploads report a bucket that takes no writes.
		}
	}
	s.presence.written = true
	for _, name := range others {
		_ = s.store.Delete(ctx, objformat.Owners+name) // The next Refresh tries again.
	}
	return nil
}
