package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// decideClaim returns the claim that makes cluster the owner of a bucket. present is the bucket's current claim, which
// is returned unchanged if cluster is already the owner. Another cluster's bucket is claimed only with takeOver.
func decideClaim(present objformat.Owner, cluster string, takeOver bool) (objformat.Owner, error) {
	switch {
	case present.Cluster == cluster:
		return present, nil
	case present.Epoch > 0 && !takeOver:
		return objformat.Owner{}, fmt.Errorf("%w, %s: put another prefix into --remote-url, "+
			"or replace that cluster with --restore and --take-over",
			tier.ErrForeign, present.Cluster)
	}
	return objformat.Owner{Epoch: present.Epoch + 1, Cluster: cluster}, nil
}

// claimIfWanted claims a bucket that has no owner in two cases: this cluster has never claimed a bucket, or the
// operator has declared its earlier bucket lost by passing --take-over without --restore.
func (s *Service) claimIfWanted(ctx context.Context) error {
	first := !s.Tier.Image().Bucket.Claimed && errors.Is(s.Tier.BucketState().Err, tier.ErrUnclaimed)
	replacesLost := s.Settings.TakeOver && s.Settings.Restore == ""
	if !first && !replacesLost {
		return nil
	}
	return s.claim(ctx, false)
}

// claim makes the bucket this cluster's as decideClaim says, and notes that in the metadata.
func (s *Service) claim(ctx context.Context, takeOver bool) error {
	cluster := s.Tier.Image().ClusterID
	present, _, err := objformat.OwnerOf(ctx, s.store)
	if err != nil {
		return err
	}
	owner, err := decideClaim(present, cluster, takeOver)
	if err != nil {
		return err
	}
	if owner != present {
		if err := objformat.Put(ctx, s.store, owner.Key(), owner); err != nil {
			return err
		}
	}
	if err := s.Controller.UseBucket(ctx, nil); err != nil {
		return err
	}
	s.refreshAll(ctx)
	return nil
}
