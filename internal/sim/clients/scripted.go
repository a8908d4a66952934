package clients

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// This file has the clients of scripts, which do one thing at a time and return the answer as text.

// ScriptedMember is a member of a group that joins and sends heartbeats by itself, and does the
// rest when a script tells it to.
type ScriptedMember struct {
	*groupMember
	hangs, gone bool
	work        func() // its next task
	idle        func() // its task when it has no other; nil: it waits
}

// NewScriptedMember starts a member of a group. protocol is classic or consumer (KIP-848). By the
// latter it may subscribe by a regular expression. If instance is not empty it is a static member.
func (w *Load) NewScriptedMember(g *checks.Group, name, protocol, instance string, regex bool) *ScriptedMember {
	m := &ScriptedMember{groupMember: newMember(g, name, w.Model.Rules.Session, w.Model.Rules.Rebalance)}
	if m.instance = instance; protocol == "consumer" {
		m.byHeartbeat, m.version, m.id, m.regex = true, 1, name, regex
	}
	m.Client = w.NewClient(func(*Client) { m.run() })
	return m
}

func (m *ScriptedMember) run() {
	for !m.gone {
		if m.work != nil {
			m.work()
			m.work = nil
			continue
		}
		if m.hangs {
			m.Wait(time.Second)
			continue
		}
		if m.conn == nil || m.conn.broken {
			m.conn = nil
			m.findCoordinator()
			continue
		}
		switch {
		case m.fenced:
			m.Wait(time.Second)
		case !m.joined && m.byHeartbeat:
			m.joinByHeartbeat()
		case !m.joined:
			m.join()
		case !m.positioned:
			m.fetchPositions()
		case m.changed, m.w.Clock.Now().Sub(m.lastHeartbeat) >= m.session/8:
			m.sendHeartbeat()
		case m.idle != nil:
			m.idle()
		default:
			m.Wait(100 * ms)
		}
	}
	m.forget()
}

// Do has the member run f on its own thread, soon. The other methods must be called from there.
func (m *ScriptedMember) Do(f func()) {
	m.work = f
	m.Wake()
}

// Hang stops the heartbeats of the member, or continues them. It may be called from any thread.
func (m *ScriptedMember) Hang(hang bool) {
	if m.hangs = hang; !hang {
		m.Wake()
	}
}

// CommitAt commits the offset for all partitions that the member believes it owns.
func (m *ScriptedMember) CommitAt(offset int64) string {
	return m.insist(func() (*kerr.Error, error) {
		if len(m.owned) == 0 {
			return &kerr.Error{Message: "it owns nothing"}, nil
		}
		for _, o := range m.owned {
			o.at, o.committed, o.positioned = offset, -1, true
		}
		return m.commit()
	})
}

// LeaveForGood leaves the group and ends the member.
func (m *ScriptedMember) LeaveForGood() {
	m.leave()
	m.gone = true
	m.g.Members = slices.DeleteFunc(m.g.Members, func(o checks.Member) bool { return o == m.groupMember })
}

// insist repeats a request to the coordinator of the group until the answer is final.
func (m *groupMember) insist(try func() (*kerr.Error, error)) string {
	defer m.hangUp()
	for {
		if m.conn == nil || m.conn.broken {
			m.conn = nil
			m.findCoordinator()
			continue
		}
		switch code, err := try(); {
		case err == nil && code == nil:
			return "done"
		case err == nil && code != kerr.NotCoordinator && code != kerr.CoordinatorNotAvailable && code != kerr.CoordinatorLoadInProgress:
			return code.Message
		}
		m.Sleep(20 * ms)
	}
}

// CommitFor commits an offset of all partitions of a group, without being a member.
func (c *Client) CommitFor(g *checks.Group, offset int64) string {
	m := &groupMember{Client: c, g: g, name: "script", generation: -1}
	for _, p := range g.Partitions {
		m.owned = append(m.owned, &ownedPartition{consumer: &consumer{part: p, at: offset}, committed: -1, positioned: true})
	}
	return m.insist(m.commit)
}

// DeleteGroup deletes a group or, if part is not nil, its offset of that partition.
func (c *Client) DeleteGroup(g *checks.Group, part *checks.Partition) string {
	k := &offsetClient{groupMember: &groupMember{Client: c, g: g, name: "script", generation: -1}}
	return k.insist(func() (*kerr.Error, error) {
		if part != nil {
			return k.removeOffset(g, part)
		}
		return k.removeGroup(g)
	})
}

// Offsets returns the committed offsets of a group, without being a member.
func (c *Client) Offsets(g *checks.Group) string {
	m := &groupMember{Client: c, g: g, generation: -1}
	for _, p := range g.Partitions {
		m.owned = append(m.owned, &ownedPartition{consumer: &consumer{Client: c, part: p}})
	}
	for !m.fetchOffsets(g.Partitions) {
		c.Sleep(50 * ms)
	}
	m.hangUp()
	var out []string
	for _, o := range m.owned {
		if at := fmt.Sprint(o.at); o.none {
			out = append(out, fmt.Sprintf("%s: none", o.part))
		} else {
			out = append(out, fmt.Sprintf("%s: %s", o.part, at))
		}
	}
	return strings.Join(out, ", ")
}

// OffsetsAt asks a node for the committed offsets of a group, once, and returns the kind of its
// answer.
func (c *Client) OffsetsAt(node int32, g *checks.Group) string {
	m := &groupMember{Client: c, g: g, generation: -1, conn: c.Dial(node)}
	if m.fetchOffsets(g.Partitions) {
		return "it tells offsets"
	}
	if m.refusal == nil {
		return "no answer"
	}
	return m.refusal.Message
}

// IsConsumerGroup returns whether a group has members by the consumer protocol, which makes it a
// consumer group.
func IsConsumerGroup(g *checks.Group) bool {
	return slices.ContainsFunc(membersOf(g), func(m *groupMember) bool { return m.byHeartbeat && !m.fenced })
}
