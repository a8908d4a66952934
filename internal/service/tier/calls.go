package tier

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Method is the call between nodes that carries a Request and its Response, in JSON.
const Method uint16 = 0x1200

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

// Ask sends a request to a node, which may be this one.
func (s *Service) Ask(ctx context.Context, node int32, req Request) (Response, error) {
	return Call(ctx, s, node, Method, req, s.Handle)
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

// Call sends a request to a node in JSON. If the node is this one, local answers it.
func Call[Q, A any](
	ctx context.Context, s *Service, node int32, method uint16, req Q, local func(context.Context, Q) (A, error),
) (A, error) {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, callTimeout)
	defer cancel()
	if node == s.Node {
		return local(ctx, req)
	}
	var resp A
	body, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	body, err = s.Call(ctx, node, method, body)
	if err != nil {
		return resp, err
	}
	err = json.Unmarshal(body, &resp)
	return resp, err
}

// Serve is the other side of Call. It decodes a request, and encodes the response of local.
func Serve[Q, A any](ctx context.Context, body []byte, local func(context.Context, Q) (A, error)) ([]byte, error) {
	var req Q
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	resp, err := local(ctx, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(resp)
}
