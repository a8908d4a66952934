package tier

import (
	"context"
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Step is a step of the backup protocol. A round runs the steps from StepUpload on, in this order.
type Step int

const (
	// noStep marks the requests that are not about a backup.
	noStep Step = iota
	// StepUpload uploads the stable records.
	StepUpload
	// StepHold pauses the proposals of the node's partitions. Each leader then records a partition.Cut, which is the
	// state of its log at the backup's point in time.
	StepHold
	// StepRelease resumes the proposals. It fails if the pause has already ended.
	StepRelease
	// StepConfirm returns the cuts that a quorum confirms, and the transaction commits that were decided by then.
	StepConfirm
	// StepPin uploads the rest of each cut, and pins it.
	StepPin
	// StepEnd drops the remaining cuts, so that retention and compaction resume.
	StepEnd
)

// NeedsCut reports whether partitions keep their cuts during the step.
func (s Step) NeedsCut() bool { return StepHold <= s && s <= StepPin }

// Request asks a node for a step of a backup or, if StartOf is set, for the local log start offset of a replica.
type Request struct {
	// Groups are the Raft groups whose lists the backup with the id Backup needs. The caller repeats the request until
	// the groups have completed Step. A different Attempt makes them run the step again.
	Groups  []uint64
	Backup  string
	Attempt int64
	Step    Step `json:",omitempty"`

	Limit time.Duration `json:",omitempty"` // the longest write pause, for StepHold
	Hold  int64         `json:",omitempty"` // the node's Response.Hold, for StepRelease and StepConfirm
	// Cuts, by Raft group, and the sorted Commits of all partitions are for StepPin.
	Cuts    map[uint64]Cut `json:",omitempty"`
	Commits []int64        `json:",omitempty"`

	// StartOf is the Raft group whose partition.Tier.FinalStart is wanted, for the list of Version.
	StartOf uint64
	Version int64

	// Repair, if it is set, replaces all other fields.
	Repair *Repair `json:",omitempty"`
}

// Response answers a Request.
type Response struct {
	Pins  []PinStatus // for each of Request.Groups that the node leads
	Start int64
	Hold  int64 `json:",omitempty"` // the id of the write pause that a StepHold has begun

	Repair RepairOutcome `json:",omitempty"`
}

// PinStatus says how far a partition has come with a backup.
type PinStatus struct {
	Group    uint64
	Pin      *objformat.Pin // nil until the list is pinned
	Obstacle string         `json:"Waits"` // what the pin waits for, or empty
	Steps    int64          // grows while the leader makes progress; 0 if there is an Obstacle

	Uploaded bool `json:",omitempty"` // answers StepUpload
	Cut      *Cut `json:",omitempty"` // answers StepConfirm
	// Commits are the producers whose commits this partition's coordinator had decided at the Cut,
	// and had not completed.
	Commits []int64 `json:",omitempty"`
	// Lost says why the partition can't be pinned as it was at the backup's point in time, or is empty.
	Lost string `json:",omitempty"`
}

// Done reports whether the partition has taken the step.
func (s PinStatus) Done() bool { return s.Pin != nil || s.Uploaded || s.Cut != nil }

// final reports whether the step has ended, either successfully or with an invalid cut.
func (s PinStatus) final() bool { return s.Done() || s.Lost != "" }

var errReplicaBehind = errors.New("its replica is behind")

func (s *Service) endpoint(method uint16) rpc.Endpoint[Request, Response] {
	return rpc.Endpoint[Request, Response]{Method: method, Node: s.Node, Peers: s.Peers, Serve: s.Handle}
}

// Register has the service answer the requests of other nodes.
func (s *Service) Register(m *rpc.Mux) {
	s.endpoint(rpc.MethodTier).Register(m)
	s.endpoint(rpc.MethodMoment).Register(m)
}

// Ask sends a request to a node, which may be this one.
func (s *Service) Ask(ctx context.Context, node int32, req Request) (Response, error) {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, callTimeout)
	defer cancel()
	if req.Step != noStep {
		return s.endpoint(rpc.MethodMoment).Call(ctx, node, req)
	}
	return s.endpoint(rpc.MethodTier).Call(ctx, node, req)
}

// Handle answers a request on this node.
func (s *Service) Handle(ctx context.Context, req Request) (Response, error) {
	if req.Repair != nil {
		outcome, err := s.repair(ctx, *req.Repair)
		return Response{Repair: outcome}, err
	}
	if req.StartOf == 0 {
		return s.takeStep(ctx, &req)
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

func (s *Service) takeStep(ctx context.Context, req *Request) (resp Response, err error) {
	if req.Step.NeedsCut() {
		s.holder.renew(req.Attempt)
	}
	switch req.Step {
	case StepHold:
		resp.Hold, err = s.holder.hold(ctx, req.Limit)
	case StepRelease:
		err = s.holder.release(req.Hold)
	case StepEnd:
		s.holder.end(req.Attempt)
	default:
		resp.Pins = s.requestPins(req)
	}
	return resp, err
}
