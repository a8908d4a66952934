package tier

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/remote"
)

// Method is the call between nodes that carries a Question and its Answer, in JSON.
const Method uint16 = 0x1200

// Question asks a node about one of two things.
type Question struct {
	// Groups are the Raft groups whose lists the backup with the id Backup needs. The caller
	// repeats the question until they are pinned. With another Attempt they are pinned again.
	Groups  []uint64
	Backup  string
	Attempt int64

	// StartOf is a Raft group, for partition.Tier.FinalStart with Version.
	StartOf uint64
	Version int64
}

// Answer answers a Question.
type Answer struct {
	Pins  []Pinned
	Start int64
}

// Pinned says how far a partition has come with a backup.
type Pinned struct {
	Group uint64
	Pin   *remote.Pin // nil until it is done
	Waits string      // an obstacle, if there is one
	Steps int64       // grows with its progress; 0 with an obstacle
}

// Ask asks a node, which may be this one.
func (s *Service) Ask(ctx context.Context, node int32, q Question) (Answer, error) {
	return Call(ctx, s, node, Method, q, s.Answer)
}

// Answer answers a question on this node.
func (s *Service) Answer(_ context.Context, q Question) (Answer, error) {
	if q.StartOf == 0 {
		return Answer{Pins: s.askPins(&q)}, nil
	}
	if p, ok := s.Partitions.Group(q.StartOf); ok {
		if start, ok := p.Tier().FinalStart(q.Version); ok {
			return Answer{Start: start}, nil
		}
	}
	return Answer{}, errors.New("its replica is behind")
}

// Call has a node answer a question in JSON. This node answers with local.
func Call[Q, A any](ctx context.Context, s *Service, node int32, method uint16, q Q, local func(context.Context, Q) (A, error)) (a A, err error) {
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, callTimeout)
	defer cancel()
	if node == s.Node {
		return local(ctx, q)
	}
	body, err := json.Marshal(q)
	if err == nil {
		body, err = s.Call(ctx, node, method, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &a)
	}
	return a, err
}

// Serve is the other side of Call.
func Serve[Q, A any](ctx context.Context, body []byte, local func(context.Context, Q) (A, error)) ([]byte, error) {
	var q Q
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	a, err := local(ctx, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}
