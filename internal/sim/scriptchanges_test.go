package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Wipe kills a node and empties its disk. The node stays down.
func (s *Script) Wipe(node int32) {
	n := s.w.Nodes[node-1]
	n.Wipe()
	s.w.SetStanding(n, engine.Discarded)
}

// Refused waits until the cluster has refused a node that was started.
func (s *Script) Refused(node int32) error {
	n := s.w.Nodes[node-1]
	return s.until("a refusal", func() bool { return n.Refused > 0 && n.Process == nil })
}

// Join adds a node with an empty disk, waits until it serves, and returns its id.
func (s *Script) Join() (int32, error) {
	n := s.w.AddNode()
	n.Boot(-1, vfs.LoseUnsynced())
	return n.ID, s.until("a new node", func() bool { return n.Up() && n.Process.Registered })
}

// Remove asks for a node to be removed, and returns "removed" or the error. If the cluster has not
// noticed yet that the node is stopped, it tries again. It also does so after a lost connection, because a
// degraded node closes the connection of an admin client to send it to another node.
func (s *Script) Remove(node int32) (string, error) {
	n := s.w.Nodes[node-1]
	out, err := s.client(func(c *clients.Client) string {
		for {
			k := c.AnyNode()
			if k == nil {
				c.Sleep(10 * ms)
				continue
			}
			req := kmsg.NewPtrUnregisterBrokerRequest()
			req.BrokerID = node
			got, err := k.Ask(req, nil)
			k.Close()
			if err != nil {
				c.Sleep(10 * ms)
				continue
			}
			resp := got.(*kmsg.UnregisterBrokerResponse)
			code := kerr.TypedErrorForCode(resp.ErrorCode)
			switch {
			case code == nil:
				return "removed"
			case !n.Up() && strings.Contains(*resp.ErrorMessage, "is running"):
				c.Sleep(50 * ms)
			default:
				return code.Message + ": " + *resp.ErrorMessage
			}
		}
	})
	if err == nil && out == "removed" && n.Standing == engine.Member {
		s.w.SetStanding(n, engine.Removed)
	}
	return out, err
}

// Quorum waits until exactly these nodes vote on the metadata, and returns those that learn it.
func (s *Script) Quorum(nodes ...int32) (string, error) {
	return s.client(func(c *clients.Client) string {
		for {
			voters, learners, err := c.Quorum()
			if err == nil && slices.Equal(voters, nodes) && !slices.Contains(learners, -1) {
				return fmt.Sprintf("learners %v", learners)
			}
			c.Sleep(50 * ms)
		}
	})
}
