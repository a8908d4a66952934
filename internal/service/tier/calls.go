package tier

import (
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Request asks a node either for pins or, if StartOf is set, for the local start of a replica.
type Request struct {
	// Groups are the Raft groups whose lists the backup with the id Backup needs. The caller
	// repeats the request until they are pinned. With another Attempt they are pinned again.
	Groups  []uint64
	Backup  string
	Attempt int64

	// StartOf is the Raft group whose partition.Tier.FinalStart is wanted, for the list of Version.
	StartOf uint64
	Version int64
}

// Response answers a Request.
type Response struct {
	Pins  []PinStatus // of those Groups that the node leads
	Start int64
}

// PinStatus says how far a partition has come with a backup.
type PinStatus struct {
	Group    uint64
	Pin      *objformat.Pin // nil until the list is pinned
	Obstacle string         `json:"Waits"` // what the pin waits for, or empty
	Steps    int64          // grows while the leader makes progress; 0 if there is an Obstacle
}

var errReplicaBehind = errors.New("its replica is behind")

func (s *Service) endpoint() rpc.Endpoint[Request, Response] {
	return rpc.Endpoint[Request, Response]{Method: rpc.MethodTier, Node: s.Node, Peers: s.Peers, Serve: s.Handle}
}

// Register has the service answer the requests of other nodes.
func (s *Service) Register(m *rpc.Mux) { s.endpoint().Register(m) }

// Ask sends a request to a node, which may be this one.
func (s *Service) Ask(ctx context.Context, node int32, req Request) (Response, error) {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, callTimeout)
	defer cancel()
	return s.endpoint().Call(ctx, node, req)
}

// Handle answers a request on this node.
func (s *Service) Handle(_ context.Context, req Request) (Response, error) {
	if req.StartOf == 0 {
		return Response{Pins: s.requestPins(&req)}, nil
	}
	p, open := s.Partitions.Group(req.StartOf)
	if !open {
		return Response{}, errReplicaBehind
	}
	start, final := p.Tier().FinalStart(req.Version)
	if !final {
		return Response{}, errReplicaBehind
	}
	return Response{Start: start}, nil
}
