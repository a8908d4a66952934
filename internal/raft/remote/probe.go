package remote

import (
	"context"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// probeRegularly probes at once, and then until ctx ends: often while something fails, and otherwise seldom, so that an
// idle node knows of a bucket that it can't use.
func (s *Service) probeRegularly(ctx context.Context) {
	limits := &s.cfg.Limits
	for ctx.Err() == nil {
		began := s.cfg.Clock.Now()
		works := s.probe(ctx)

		interval := limits.IdleProbeInterval
		if _, anyOpen := s.health.doubts(); anyOpen || !works {
			interval = limits.ProbeInterval
		}

		due, stop := clock.After(s.cfg.Clock, began.Add(interval).Sub(s.cfg.Clock.Now()))
		clock.Select(s.cfg.Clock, due, s.health.opened, ctx.Done())
		stop()
	}
}

// probe sends an object without records the way of the others: into the bucket, and to the followers that are left out.
// It reports whether the upload and the deletion have succeeded.
func (s *Service) probe(ctx context.Context) (works bool) {
	id := s.lastID.Add(1)
	key, err := s.upload(ctx, id, []*section{{size: sealBytes}}, sealBytes)
	if ctx.Err() != nil {
		return false
	}

	s.health.observeUpload(err)
	if err != nil {
		return false
	}

	s.probeFollowers(ctx, announcement{Leader: s.cfg.Node, Object: id, Key: key, Size: sealBytes, Probe: true})
	return s.remove(ctx, id)
}

func (s *Service) probeFollowers(ctx context.Context, a announcement) {
	timely, cancel := clock.WithTimeout(ctx, s.cfg.Clock, s.cfg.Limits.UploadTime) // A download may take as long as an upload.
	defer cancel()

	calls := clock.Group{Clock: s.cfg.Clock}
	defer calls.Wait()

	leftOut, _ := s.health.doubts()
	for _, node := range leftOut {
		if !s.cfg.Live(node) {
			s.health.forget(node)
			continue
		}

		calls.Go(func() {
			_, err := s.announce.Call(timely, node, a)
			s.health.observeDownload(node, lateOr(timely, err))
		})
	}
}
