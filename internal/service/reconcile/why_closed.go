package reconcile

import (
	"errors"
	"io/fs"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// WhyClosed returns why this node could not open its replica of a partition. The cause is empty if it was opened, or if
// the node has no replica.
func (r *Reconciler) WhyClosed(p *metadata.Partition) (cause adminapi.Cause, detail string) {
	replica, held := p.Held(r.cfg.Node, r.cfg.Dir)
	r.replicas.mu.Lock()
	defer r.replicas.mu.Unlock()
	switch f := r.replicas.failed[replica.ID]; {
	case !held || f == nil:
		return "", ""
	case errors.Is(f.err, errMemory):
		return adminapi.NoMemory, ""
	case errors.Is(f.err, fs.ErrPermission):
		return adminapi.Forbidden, f.err.Error()
	case beyondRepair(f.err):
		return adminapi.Fenced, f.err.Error()
	default:
		return adminapi.Unopened, f.err.Error()
	}
}
