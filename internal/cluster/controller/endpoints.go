package controller

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// kindsEndpoint is the name of an additional last endpoint, whose host lists the kinds (metadata.Endpoint.Kind) of
// the real endpoints. No listener can have this name. Stored registrations and snapshots have this form.
const kindsEndpoint = "(kinds)"

// endpointsProto encodes the endpoints of a node.
func endpointsProto(endpoints []metadata.Endpoint) (out []*controllerpb.Endpoint) {
	var kinds []string
	for _, e := range endpoints {
		out = append(out, &controllerpb.Endpoint{Listener: e.Listener, Host: e.Host, Port: e.Port})
		kinds = append(kinds, e.Kind)
	}
	if slices.ContainsFunc(kinds, func(k string) bool { return k != "" }) {
		out = append(out, &controllerpb.Endpoint{Listener: kindsEndpoint, Host: strings.Join(kinds, ","), Port: 1})
	}
	return out
}

func endpointsFromProto(endpoints []*controllerpb.Endpoint) (out []metadata.Endpoint) {
	for _, e := range endpoints {
		if e.Listener != kindsEndpoint {
			out = append(out, metadata.Endpoint{Listener: e.Listener, Host: e.Host, Port: e.Port})
			continue
		}
		for i, kind := range strings.SplitN(e.Host, ",", len(out)) {
			out[i].Kind = kind
		}
	}
	return out
}
