package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
)

// Timeouts of a script's members. They are long compared with an election, and with a few requests
// to a node that is paused.
const (
	scriptSession   = 12 * time.Second
	scriptRebalance = 14 * time.Second
)

// Member starts a member of a group that subscribes to a topic. protocol is classic or consumer
// (KIP-848). By the latter it may subscribe by a regular expression. If instance is not empty it is
// a static member.
func (s *Script) Member(name, groupName, topic, protocol, instance string, regex bool) error {
	if s.members[name] != nil {
		return fmt.Errorf("there is a member %s already", name)
	}
	g, err := s.group(groupName, topic)
	if err != nil {
		return err
	}
	s.members[name] = s.w.NewScriptedMember(g, name, protocol, instance, regex)
	return nil
}

// group returns a group, which is new if there was none of that name. A new one consumes a topic.
func (s *Script) group(groupName, topic string) (*checks.Group, error) {
	g := s.w.GroupLogs.Group(groupName)
	if g == nil {
		var parts []*checks.Partition
		for i := range s.partitions(topic) {
			parts = append(parts, checks.NewPartition(topic, int32(i)))
		}
		if len(parts) == 0 {
			return nil, fmt.Errorf("there is no topic %s", topic)
		}
		g = s.w.NewGroup(groupName, parts)
	}
	return g, nil
}

// Keep commits an offset of all partitions of a topic, without being a member of the group.
func (s *Script) Keep(groupName, topic string, offset int64) (string, error) {
	g, err := s.group(groupName, topic)
	if err != nil {
		return "", err
	}
	return s.client(func(c *clients.Client) string { return c.CommitFor(g, offset) })
}

// DeleteGroup deletes a group or, if topic is not empty, the offset of the topic's first partition.
func (s *Script) DeleteGroup(groupName, topic string) (string, error) {
	g := s.w.GroupLogs.Group(groupName)
	if g == nil {
		return "", fmt.Errorf("there is no group %s", groupName)
	}
	var part *checks.Partition
	if topic != "" {
		part = g.Partitions[0]
	}
	return s.client(func(c *clients.Client) string { return c.DeleteGroup(g, part) })
}

// Forgotten waits until a group has no committed offsets left.
func (s *Script) Forgotten(groupName string) error {
	g := s.w.GroupLogs.Group(groupName)
	if g == nil {
		return fmt.Errorf("there is no group %s", groupName)
	}
	return s.until("expiry", g.Forgotten)
}

func (s *Script) partitions(topic string) int {
	for _, n := range s.w.Nodes {
		if n.Up() && n.Process.Core != nil {
			if t := n.Image().Topics.At(topic); t != nil {
				return len(t.Partitions)
			}
		}
	}
	return 0
}

// tell has a member do something, and waits until it is done.
func (s *Script) tell(name string, f func(m *clients.ScriptedMember) string) (string, error) {
	m := s.members[name]
	if m == nil {
		return "", fmt.Errorf("there is no member %s", name)
	}
	answer, done := "", false
	m.Do(func() { answer, done = f(m), true })
	err := s.until("an answer to "+name, func() bool { return done })
	return answer, err
}

// Commit has a member commit an offset of all partitions that it takes for its own.
func (s *Script) Commit(member string, offset int64) (string, error) {
	return s.tell(member, func(m *clients.ScriptedMember) string { return m.CommitAt(offset) })
}

// Leave has a member leave its group.
func (s *Script) Leave(member string) error {
	_, err := s.tell(member, func(m *clients.ScriptedMember) string {
		m.LeaveForGood()
		return ""
	})
	return err
}

// Restart ends the process of a static member, without leaving, and starts it again.
func (s *Script) Restart(member string) error {
	_, err := s.tell(member, func(m *clients.ScriptedMember) string {
		m.Restart()
		return ""
	})
	return err
}

// Hang stops the heartbeats of a member, or continues them.
func (s *Script) Hang(member string, hang bool) error {
	m := s.members[member]
	if m == nil {
		return fmt.Errorf("there is no member %s", member)
	}
	m.Hang(hang)
	return nil
}

// Group waits until a group has a generation of so many members, and all of them know it. It
// returns what they own.
func (s *Script) Group(name string, members int) (string, error) {
	g := s.w.GroupLogs.Group(name)
	if g == nil {
		return "", fmt.Errorf("there is no group %s", name)
	}
	var states []checks.MemberState
	ready, isConsumer := g.ClassicMembers, clients.IsConsumerGroup(g)
	if isConsumer {
		ready = g.ConsumerMembers
	}
	err := s.until("a group of so many members", func() (ok bool) {
		states, ok = ready(members)
		return ok
	})
	var out []string
	for _, m := range states {
		out = append(out, tells(m))
	}
	what := fmt.Sprint("generation ", g.Generation)
	if isConsumer {
		what = "consumer group"
	}
	return what + ": " + strings.Join(out, ", "), err
}

// tells describes what a member owns.
func tells(m checks.MemberState) string {
	owns := checks.PartitionNames(m.Owned)
	if owns == "" {
		owns = "nothing"
	}
	return fmt.Sprintf("%s has %s", m.Name, owns)
}

// ResumeAsked continues a paused node, which finds a request for a group's offsets waiting, and
// returns its answer.
func (s *Script) ResumeAsked(node int32, name string) (string, error) {
	g := s.w.GroupLogs.Group(name)
	if g == nil || !s.w.Nodes[node-1].Up() {
		return "", fmt.Errorf("there is no group %s, or node %d does not run", name, node)
	}
	s.w.After(100*ms, func() { s.Pause(node, false) })
	return s.client(func(c *clients.Client) string { return c.OffsetsAt(node, g) })
}

// Offsets fetches the committed offsets of a group, without being a member.
func (s *Script) Offsets(name string) (string, error) {
	g := s.w.GroupLogs.Group(name)
	if g == nil {
		return "", fmt.Errorf("there is no group %s", name)
	}
	return s.client(func(c *clients.Client) string { return c.Offsets(g) })
}
