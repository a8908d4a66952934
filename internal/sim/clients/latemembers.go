package clients

import (
	"time"
)

// This file has requests that members make too late: after their session has ended, or when the
// group has moved on.

// commitLate makes a commit that arrives late: the next generation may have begun by then, to which
// the member belongs as well.
func (m *groupMember) commitLate() {
	l := m.copy()
	l.isLate = true
	l.Client = m.w.NewClient(func(c *Client) {
		c.Sleep(c.Between(5*ms, time.Second))
		if l.findCoordinator(); l.conn != nil {
			_, _ = l.commit()
			l.hangUp()
		}
	})
}

// copy returns another client with the member's id and generation, and with its consumed positions.
func (m *groupMember) copy() *groupMember {
	d := &groupMember{g: m.g, name: m.name, id: m.id, generation: m.generation, session: m.session, rebalance: m.rebalance}
	d.byHeartbeat, d.instance, d.version = m.byHeartbeat, m.instance, m.version
	for _, o := range m.owned {
		if o.at > 0 {
			d.owned = append(d.owned, &ownedPartition{consumer: &consumer{part: o.part, at: o.at}, committed: -1, positioned: true})
		}
	}
	return d
}

// stopForAWhile lets the member hang for about as long as its session, and then commit as if
// nothing had happened.
func (m *groupMember) stopForAWhile() {
	for _, o := range m.owned {
		if m.joined && o.consumer.conn != nil && !o.consumer.conn.broken {
			o.poll() // so that there is something to commit
		}
	}
	m.Sleep(m.Between(m.session/2, 2*m.session))
	if m.joined && m.positioned {
		m.w.Counts["members absent"]++
		m.commit()
	}
}

// heartbeatLate sends a heartbeat of an earlier epoch, which arrives late.
func (m *groupMember) heartbeatLate() {
	l := m.copy()
	l.isLate, l.generation = true, m.earlier
	l.Client = m.w.NewClient(func(*Client) {
		if l.findCoordinator(); l.conn != nil {
			l.send(l.heartbeat(l.generation), "late heartbeat")
			l.hangUp()
		}
	})
}
