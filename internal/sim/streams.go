package sim

import (
	"math/rand/v2"
	"strconv"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
)

// startStreams adds a streams group to a cluster whose nodes have not started yet.
func (w *world) startStreams(r *rand.Rand) {
	w.Config.Configure = func(c *config.Node) {
		w.set.configure(c)
		for name, value := range map[string]int64{
			config.StreamsSessionTimeout: checks.StreamsSession.Milliseconds(), config.StreamsHeartbeatInterval: 200,
			config.StreamsInitialDelay: 100, config.StreamsStandbys: 1,
		} {
			c.Kafka["group."+name] = strconv.FormatInt(value, 10)
		}
	}
	w.streams = clients.NewStreamsLoad(w.Load, r)
}
