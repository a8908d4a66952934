package node

import "github.com/chronik-go/chronik/internal/raft/transport"

// raftSender sends the messages of the Raft groups, and tells the health monitor which links carry a catch-up.
type raftSender struct{ c *Core }

// Send implements multiraft.Sender.
func (s raftSender) Send(node int32, env transport.Envelope) {
	s.c.health.Sending(node, &env)
	if s.c.remote != nil {
		env = s.c.remote.Replace(node, env)
	}
	s.c.env.Peers.Send(node, env)
}

// queued is multiraft.Config.Queued. The simulator's network has no send queues.
func (s raftSender) queued(node int32) int64 {
	if client, ok := s.c.env.Peers.(*transport.Client); ok {
		return client.Queued(node)
	}
	return 0
}
