package node

import (
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// diagnosticsEndpoint returns the call that fetches a node's file for a debug bundle.
func (n *Node) diagnosticsEndpoint() rpc.Endpoint[adminapi.DiagnosticsQuery, []byte] {
	return rpc.Endpoint[adminapi.DiagnosticsQuery, []byte]{Method: rpc.MethodDiagnostics, Node: n.cfg.ID(), Peers: n.client, Serve: n.diagnostics.File}
}
