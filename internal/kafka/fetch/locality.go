package fetch

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/kafka/request"
)

// locality says how a consumer's rack relates to this node's.
type locality uint8

const (
	unknownRack locality = iota
	sameRack
	otherRack
)

// localityLabels has the values of the metric's label. Clients choose the names of their racks, so these are no labels.
var localityLabels = [...]string{unknownRack: "unknown", sameRack: "same", otherRack: "other"}

func localityOf(clientRack, nodeRack string) locality {
	switch {
	case clientRack == "" || nodeRack == "":
		return unknownRack
	case clientRack == nodeRack:
		return sameRack
	}
	return otherRack
}

// locate returns the locality of a consumer.
func (e *Engine) locate(clientRack string) locality {
	node := e.env.Cluster.Image().Nodes[e.env.Cluster.NodeID()]
	if node == nil {
		return unknownRack
	}
	return localityOf(clientRack, node.Rack)
}

// localityBytes counts fetched bytes by locality, because cloud providers charge for traffic between zones.
type localityBytes struct {
	prometheus.Collector
	counters [len(localityLabels)]prometheus.Counter
}

func newLocalityBytes() *localityBytes {
	const help = "Bytes of record batches sent to consumers, without share groups, by their rack relative to this node's: same, other or unknown."
	vec := prometheus.NewCounterVec(request.MetricOpts("fetched_by_rack_bytes_total", help), []string{"client_rack"})
	l := &localityBytes{Collector: vec}
	for i, label := range localityLabels {
		l.counters[i] = vec.WithLabelValues(label)
	}
	return l
}
