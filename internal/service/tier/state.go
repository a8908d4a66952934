package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// BucketState is what a node has last read about its bucket.
type BucketState struct {
	Owner   objformat.Owner
	Backups []objformat.Backup // the oldest first
	// Err says why the node writes nothing to the bucket, and keeps all its files. If the bucket
	// could not be read, the other fields are those of the last read that succeeded.
	Err error

	marks []string // the names of the claims, presence marks and fencing objects in objformat.Owners
}

// refreshTimeout bounds a Refresh. It allows for one request that gets no answer.
const refreshTimeout = 25 * time.Second

var errStoreTimeout = errors.New("the store does not answer in time: check it, and the network")

// BucketState returns the result of the last Refresh. The caller must not change it.
func (s *Service) BucketState() *BucketState { return s.state.Load() }

// Refresh checks that the bucket answers and belongs to this cluster, and lists the backups.
func (s *Service) Refresh(ctx context.Context) *BucketState {
	if _, err := clock.Recv(s.Clock, ctx, s.refreshLock); err != nil {
		return &BucketState{Err: errStoreTimeout}
	}
	defer objformat.Signal(s.refreshLock)
	limited, cancel := clock.WithTimeout(ctx, s.Clock, refreshTimeout)
	defer cancel()

	old := s.BucketState()
	read, err := s.readState(limited)
	state := read
	if err != nil {
		state = *old
	}
	switch {
	case err == nil:
		s.fenceAncestors(limited, &state)
		state.Err = s.showPresence(limited, &state)
	case errors.Is(err, errRecovered):
		// The recovery may be a drill on a copy of this node's disk, and such a copy must not go on using the bucket.
		state.Err = cmp.Or(s.showPresence(limited, &read), err)
	case errors.Is(err, errCopied):
		s.presence.written = false // The fencing object about the copy explains a missing mark too.
		state.Err = err
	case limited.Err() != nil:
		state.Err = fmt.Errorf("%w (%w)", errStoreTimeout, err)
	default:
		state.Err = err
	}
	if ctx.Err() == nil { // A caller that has given up says nothing about the bucket.
		s.publish(old, &state)
	}
	return &state
}

// readState reads the bucket's owner and backups. It fails unless this cluster may write there,
// and then returns only the owner and the marks.
func (s *Service) readState(ctx context.Context) (BucketState, error) {
	img := s.Image()
	owner, marks, err := objformat.OwnerOf(ctx, s.store)
	if err != nil {
		return BucketState{}, err
	}
	err = checkOwner(ownership{owner: owner, marks: marks, cluster: img.ClusterID, claimed: img.Bucket.Claimed, incarnation: img.Incarnation})
	if err != nil {
		return BucketState{Owner: owner, marks: marks}, err
	}
	backups, err := objformat.DescribeBackups(ctx, s.store)
	if err != nil {
		return BucketState{}, err
	}
	return BucketState{Owner: owner, Backups: backups, marks: marks}, nil
}

// publish replaces the old state, and logs when the bucket becomes usable or unusable.
func (s *Service) publish(old, state *BucketState) {
	s.state.Store(state)
	for _, b := range old.Backups {
		if !hasBackup(state.Backups, b.ID()) {
			s.deletedBackups.Add(1)
		}
	}
	switch {
	case state.Err == nil && old.Err != nil:
		s.Logger.Info("the bucket is in use", "backups", len(state.Backups))
	case isFault(state.Err) && !isFault(old.Err):
		s.Logger.Error("the bucket can't be used: nothing is uploaded, and all local files stay", "error", state.Err)
	}
}

// isFault reports whether an operator should hear of an error. A new cluster's bucket is unclaimed
// for a moment, and that is no fault.
func isFault(err error) bool { return err != nil && !errors.Is(err, ErrUnclaimed) }

// hasBackup reports whether a listing has the backup with an id. The listing is in the order of
// the objects' names, in which a dot follows the id.
func hasBackup(all []objformat.Backup, id string) bool {
	_, found := slices.BinarySearchFunc(all, id+".", func(b objformat.Backup, name string) int {
		return strings.Compare(b.ID()+".", name)
	})
	return found
}

// watch refreshes the state at intervals of Check, and sooner while the bucket is unusable.
func (s *Service) watch(ctx context.Context) {
	var pause time.Duration
	backoff := s.Tick
	for clock.Sleep(ctx, s.Clock, pause) == nil {
		if s.Refresh(ctx).Err == nil {
			pause = s.Check
			backoff = s.Tick
		} else {
			pause = backoff
			backoff = min(backoff*3/2, s.Check)
		}
	}
}
