package registry

import (
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// shareFactor limits the subjects of one user to this multiple of the free space. So a user gets at most three quarters
// of the space that the others have left.
const shareFactor = 3

// withinShare wraps a change, and rejects its records if they exceed the client's share of a capacity, in bytes. The
// ACLs say which subjects are the client's: those that it may change. A client that may alter the cluster has no such
// quota.
func (p Permissions) withinShare(capacity int, decide change) change {
	return func(all *catalog.Catalog) (decision, error) {
		d, err := decide(all)
		if err != nil || len(d.records) == 0 || p.Policy == nil || p.Policy.Trial || p.altersCluster() {
			return d, err
		}
		own := 0
		for _, r := range d.records {
			own += len(r.Key) + len(r.Value)
		}
		share := shareFactor * (capacity - all.Bytes() - own)
		if all.Bytes()+own <= share {
			return d, nil
		}
		for subject, bytes := range all.Usage() {
			if p.allows(auth.Write, subject) || p.allows(auth.AlterConfigs, subject) {
				own += bytes
			}
		}
		if own > share {
			return decision{}, refuse(notPermitted, "the subjects that %s may change have %d KiB, and the rest of the "+
				"registry is kept for other users: permanently delete versions that no record needs", p.Principal, own>>10)
		}
		return d, nil
	}
}
