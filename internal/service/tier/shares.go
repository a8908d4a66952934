package tier

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// savedShares describes the state of share groups that a job has saved last, with a list.
type savedShares struct {
	sum        [sha256.Size]byte
	comparedAt time.Time // with the partition's
}

// saveShares saves a new version of the list if only the state of share groups has changed. It does
// so as often as the offsets of other groups are uploaded.
func (j *job) saveShares(ctx context.Context) error {
	now := j.s.Clock.Now()
	if now.Sub(j.shares.comparedAt) < min(j.s.UploadInterval(), companionInterval) {
		return nil
	}
	return j.saveChangedShares(ctx)
}

// saveChangedShares is saveShares without the wait.
func (j *job) saveChangedShares(ctx context.Context) error {
	if sha256.Sum256(j.t.Saved().Shares) == j.shares.sum {
		j.shares.comparedAt = j.s.Clock.Now()
		return nil
	}
	return j.saveAfter(ctx, j.changeList(ctx, func(*objformat.List) error { return nil }))
}
