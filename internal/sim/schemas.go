package sim

import "github.com/chronik-go/chronik/internal/sim/clients"

// startSchemas adds clients of the schema registry to every third seed from firstShareSeed on.
func (w *world) startSchemas(o Options) {
	if !o.Bench && !w.set.busy && o.Seed >= firstShareSeed && o.Seed%3 == 0 {
		w.schemas = clients.NewSchemaLoad(w.Load)
	}
}
