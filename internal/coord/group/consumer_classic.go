package group

import (
	"errors"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// This file handles the requests of classic members in a consumer group. See migrate.go for how
// they get there.

// joinConsumer handles a join of the classic protocol in a consumer group. It returns an error, or
// answers with done.
func (s *shard) joinConsumer(g *group, req *JoinRequest, done func(JoinResult, error)) error {
	c := g.consumer
	retry := *req
	answer := func(r JoinResult, err error) {
		switch {
		case errors.Is(err, errHasMembers), errors.Is(err, errNoMembers), errors.Is(err, errNowClassic):
			s.coordinator.Join(retry, done)
		case err != nil:
			// As in Kafka, this response has no member id, unlike that of a classic group.
			done(JoinResult{Generation: -1}, err)
		default:
			done(r, nil)
		}
	}

	// A new classic member converts a consumer group without members into a classic group.
	if !c.inUse() {
		if req.Member != "" {
			return ErrUnknownMember
		}
		s.makeEmptyClassic(g, func(err error) {
			if err == nil {
				err = errNoMembers // The group is a classic group now, and the join is handled again.
			}
			answer(JoinResult{}, err)
		})
		return nil
	}

	settings := &s.coordinator.cfg.Settings
	mayHaveBothProtocols := settings.ConsumerUpgrade || settings.ConsumerDowngrade
	if !mayHaveBothProtocols || req.ProtocolType != consumerProtocol || len(req.Protocols) == 0 {
		s.Reply(func() { answer(JoinResult{}, ErrInconsistentProtocol) })
		return nil
	}
	if c.queueFull() {
		return ErrNotAvailable
	}

	join := classicJoinOf(req)
	if join.New {
		join.Member = s.coordinator.newMemberID(req)
		if req.Instance == nil && req.RequireMemberID {
			s.Reply(func() { done(JoinResult{Member: join.Member, Generation: -1}, ErrMemberIDRequired) })
			return nil
		}
	}

	r := JoinResult{ProtocolType: consumerProtocol, Protocol: join.Protocols[0].Name, Member: join.Member}
	c.enqueue(operation{
		cause: adminapi.Rebalance{Member: join.Member, Detail: req.Reason},
		run: func(ch *consumer.Change) error {
			if c.state.Size() == 0 {
				return errNoMembers
			}

			joined, err := c.state.JoinClassic(ch, s.joinEnv(g), &join)
			r.Generation = joined.Epoch
			if err == nil {
				s.renewConsumerSession(g, join.Member)
				s.startRebalanceTimer(g, c.sessions[join.Member], waitSync)
			}
			return err
		},
		done: func(err error) { answer(r, err) },
	})
	return nil
}

// classicJoinOf converts a join request for package consumer.
func classicJoinOf(req *JoinRequest) consumer.ClassicJoin {
	join := consumer.ClassicJoin{
		Member:           req.Member,
		New:              req.Member == "",
		Instance:         req.Instance,
		ClientID:         req.ClientID,
		ClientHost:       req.ClientHost,
		SessionTimeout:   req.SessionTimeout,
		RebalanceTimeout: req.RebalanceTimeout,
	}
	for _, p := range req.Protocols {
		join.Protocols = append(join.Protocols, consumer.Protocol(p))
	}
	return join
}

// syncConsumer handles the sync of a classic member in a consumer group.
func (s *shard) syncConsumer(g *group, req *SyncRequest, done func(SyncResult, error)) error {
	c := g.consumer
	if c.queueFull() {
		return ErrNotAvailable
	}

	var r SyncResult
	g.consumer.enqueue(operation{
		run: func(*consumer.Change) (err error) {
			r.Assignment, err = c.state.SyncClassic(s.coordinator.env(), req.Member, req.Instance,
				req.Generation, req.ProtocolType, req.Protocol)
			switch {
			case errors.Is(err, ErrRebalanceInProgress):
				s.expectRejoin(g, req.Member)
			case err == nil:
				r.ProtocolType = consumerProtocol
				r.Protocol = c.state.Member(req.Member).Classic.Protocols[0].Name
				s.renewConsumerSession(g, req.Member)
				s.StopTimer(&c.sessions[req.Member].rebalance)
			}
			return err
		},
		done: func(err error) {
			if errors.Is(err, errNowClassic) {
				s.coordinator.Sync(*req, done)
				return
			}
			if err != nil {
				r = SyncResult{}
			}
			done(r, err)
		},
	})
	return nil
}

// expectRejoin renews a classic member's session, and gives the member its rebalance timeout to
// join again.
func (s *shard) expectRejoin(g *group, id string) {
	s.renewConsumerSession(g, id)
	if sess := g.consumer.sessions[id]; !sess.rebalance.IsSet() || sess.step == waitSync {
		s.startRebalanceTimer(g, sess, waitJoin)
	}
}

// heartbeatConsumer handles the heartbeat of a classic member in a consumer group.
func (s *shard) heartbeatConsumer(g *group, req *HeartbeatRequest, done func(error)) {
	c := g.consumer
	if c.queueFull() {
		s.Reply(func() { done(ErrNotAvailable) })
		return
	}

	g.consumer.enqueue(operation{
		run: func(ch *consumer.Change) error {
			err := c.state.HeartbeatClassic(ch, s.coordinator.env(), req.Member, req.Instance, req.Generation)
			switch {
			case errors.Is(err, ErrRebalanceInProgress):
				s.expectRejoin(g, req.Member)
			case err == nil:
				s.renewConsumerSession(g, req.Member)
			}
			return err
		},
		done: func(err error) {
			if errors.Is(err, errNowClassic) {
				s.coordinator.Heartbeat(*req, done)
				return
			}
			done(err)
		},
	})
}

// leaveConsumer removes classic members from a consumer group.
func (s *shard) leaveConsumer(g *group, members []LeaveMember, done func([]error, error)) {
	c := g.consumer
	if c.queueFull() {
		s.Reply(func() { done(nil, ErrNotAvailable) })
		return
	}

	var cause adminapi.Rebalance
	for _, l := range members {
		if l.Instance != nil {
			l.Member = c.state.StaticMember(*l.Instance)
		}
		if c.has(l.Member) {
			cause = adminapi.Rebalance{Member: l.Member, Detail: l.Reason}
		}
	}

	each := make([]error, len(members))
	g.consumer.enqueue(operation{
		cause: cause,
		run: func(ch *consumer.Change) error {
			for i, l := range members {
				each[i] = c.state.LeaveClassic(ch, l.Member, l.Instance)
			}
			return nil
		},
		done: func(err error) {
			if errors.Is(err, errNowClassic) {
				s.coordinator.Leave(g.id, members, done)
				return
			}
			done(each, err)
		},
	})
}
