package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/quorum"
	"github.com/chronik-go/chronik/internal/config"
)

func (c *Core) requiresRackTolerance() bool {
	return layers(c.cfg, c.configs.static, c.metadata.Image()).RequiresRackTolerance()
}

// registerRacks registers the metrics that say what the loss of each rack would stop.
func (c *Core) registerRacks(reg prometheus.Registerer) {
	racks := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, l := range exportedLosses(c.metadata.Image(), c.requiresRackTolerance()) {
			emit([]string{l.Rack}, truth(l.Metadata), float64(l.Partitions()))
		}
	}}

	const when = " It needs three or more racks, or " + config.RackToleranceRequired + ", with which an empty label stands for nodes without a rack."
	racks.add(prometheus.GaugeValue, "metadata_needs_rack",
		"1 if the loss of this rack would leave the metadata quorum without a majority."+when, "needed_rack")
	racks.add(prometheus.GaugeValue, "partitions_needing_rack",
		"Partitions with three or more replicas that the loss of this rack would leave without a majority."+when, "needed_rack")
	reg.MustRegister(racks)
}

// exportedLosses returns the losses that have metrics. A cluster with too few racks to survive such a loss has none, so
// that it raises no permanent alert, unless the operator requires it to survive.
func exportedLosses(img *metadata.Image, required bool) []quorum.Loss {
	losses := quorum.Losses(img)
	if !required {
		if len(losses) < quorum.FewestRacks {
			return nil
		}
		return losses
	}

	unlabelled, found := quorum.UnlabelledLoss(img)
	if found {
		losses = append(losses, unlabelled)
	}
	return losses
}
