package checks

import (
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// Balanced returns whether no reassignment is in progress and the balancer would start none. Automatic
// balancing must converge.
func (w *Model) Balanced() bool {
	img := w.IntactNode().Image()
	var live []int32
	for _, n := range w.Members {
		if n.Up() {
			live = append(live, n.ID)
		}
	}
	s := controller.BalanceState(img, live, controller.Usage{})
	return !slices.ContainsFunc(s.Partitions, func(p placement.Partition) bool { return p.Changing }) && len(placement.Make(s, 1).Moves) == 0
}
