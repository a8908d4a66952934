package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/remote"
)

var errCopied = errors.New("a cluster and a copy of its data directories have both used this bucket and prefix, so neither writes or deletes there")

func copied(o remote.Owner) error {
	return fmt.Errorf("%w: stop the copy for good, and then delete the object %s", errCopied, remote.Owners+o.Copied())
}

// presence is the mark with which a process shows in the bucket that it runs. Only Look uses it.
type presence struct {
	nonce int64
	shown bool
}

// showPresence writes this process's mark, and deletes the others of its data directory. Only a
// process that has seen a mark can delete it. So if another has taken the place of this one's, two
// have run at the same time, and late requests of a predecessor never look like that.
func (s *Service) showPresence(ctx context.Context, seen *Sight) error {
	p, prefix := &s.presence, seen.Owner.Runs(s.Dir)
	own := fmt.Sprintf("%s%x", prefix, p.nonce)
	others := slices.DeleteFunc(slices.Clone(seen.marks), func(name string) bool { return name == own || !strings.HasPrefix(name, prefix) })
	switch {
	case slices.Contains(seen.marks, own):
		p.shown = true
	case p.shown && len(others) > 0:
		p.shown = remote.Put(ctx, s.store, remote.Owners+seen.Owner.Copied(), s.Node) != nil // or the next look notes it
		return copied(seen.Owner)
	default: // Uploads report a bucket that takes no writes.
		p.shown = remote.Put(ctx, s.store, remote.Owners+own, nil) == nil
	}
	for i := 0; p.shown && i < len(others); i++ {
		_ = s.store.Delete(ctx, remote.Owners+others[i]) // or the next look does
	}
	return nil
}
