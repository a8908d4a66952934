package registry

import (
	"context"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// Highest returns the highest schema id of all contexts. This node must lead the topic. A registry
// that can't be used has given out no ids, and counts as empty.
func (r *Registry) Highest(ctx context.Context) (int32, error) {
	r.startLoader()
	l := &leader{registry: r, ctx: ctx}
	id, err := l.read(func(all *catalog.Catalog) (any, error) { return highestID(all), nil })
	if isRefusal(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return id.(int32), nil
}

func highestID(all *catalog.Catalog) int32 {
	var id int32
	for _, name := range all.Contexts() {
		id = max(id, all.Highest(name))
	}
	return id
}
