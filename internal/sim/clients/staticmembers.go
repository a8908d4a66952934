package clients

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Static members of the classic protocol (KIP-345) keep their membership by their group.instance.id. A
// member that comes back within its session has the same assignment, in the same generation. A
// client that still uses its former member id is fenced.

// drawStatic makes the member static, if its name is that of a static member.
func (m *groupMember) drawStatic() {
	if m.w.Workload.Static && (m.name == "m0" || m.name == "m2") {
		m.instance = m.g.Name + "-" + m.name
	}
}

// static returns whether the member is static, by the classic protocol.
func (m *groupMember) static() bool { return m.instance != "" && !m.byHeartbeat }

// instanceID returns the instance id for a request of the classic protocol.
func (m *groupMember) instanceID() *string {
	if !m.static() {
		return nil
	}
	return &m.instance
}

// Restart ends the process of a static member, without leaving, and starts it again at once.
func (m *groupMember) Restart() {
	instance := m.instance
	m.forget()
	m.instance, m.restarting = instance, false
}

// startFormerProcess starts a client that is the former process of a static member, and still runs
// when the next one has taken its place. It sends heartbeats, commits, joins and leaves until it is
// fenced.
func (m *groupMember) startFormerProcess() {
	t := m.copy()
	t.isLate = true
	m.w.Counts["static members running twice"]++
	t.Client = m.w.NewClient(func(c *Client) {
		for n := 8 + c.Rand.IntN(24); n > 0 && !m.w.Healed && !t.fenced && t.id != ""; n-- {
			c.Sleep(c.Between(20*ms, t.session/4))
			t.joined, t.positioned = true, true // regardless of the answer
			if t.conn == nil || t.conn.broken {
				t.conn = nil
				t.findCoordinator()
				continue
			}
			switch c.Rand.IntN(12) {
			case 0:
				t.leave()
			case 1:
				t.rejoin()
			case 2, 3, 4:
				for _, o := range t.owned {
					o.committed = -1
				}
				_, _ = t.commit()
			default:
				t.sendHeartbeat()
			}
		}
		t.hangUp()
	})
}

// rejoin sends JoinGroup again, without a SyncGroup after it. The rebalance protocol is eager, so the member gives up
// all its partitions first.
func (m *groupMember) rejoin() {
	m.g.NoteReleased(m.id, nil)
	resp, err := m.askJoin(m.joinRequest())
	if err != nil {
		m.handleCode("join", 0, err)
		return
	}
	if r := resp.(*kmsg.JoinGroupResponse); m.handleCode("join", r.ErrorCode, nil) {
		m.generation = r.Generation
	}
}
