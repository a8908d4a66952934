package registry

import (
	"context"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// Highest returns the highest schema id of all contexts. This node must lead the topic. A registry
// that can't be used has given out no ids, and counts as empty.
func (r *Registry) Highest(ctx context.Context) (int32, error) {
	r.load()
	result, err := (&leader{r: r, ctx: ctx}).read(func(all *catalog.Catalog) (any, error) {
		var id int32
		for _, name := range all.Contexts() {
			id = max(id, all.Highest(name))
		}
		return id, nil
	})
	if err != nil && failed(err, false).Refusal == nil {
		return 0, err
	}
	id, _ := result.(int32)
	return id, nil
}
