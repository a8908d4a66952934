package quiet

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// WakeInterval is the least number of ticks after which a sleeping follower wakes by itself. Each Raft group adds a
// fixed jitter of up to the same number. The interval is long, because each time the whole group stays awake for an
// election timeout.
const WakeInterval = 1200

// Sleep says whether a replica of an idle Raft group sleeps, which means that it gets no ticks. Package leadership
// decides when the leader offers that to its followers. The zero value is awake.
type Sleep struct {
	asleep bool

	// until is the tick of the shard at which a sleeping follower wakes by itself.
	//
	// Invariant: it is one to two times WakeInterval after the last call of Begin.
	until uint64
}

// Asleep says whether the replica sleeps.
func (s *Sleep) Asleep() bool { return s.asleep }

// Begin begins or prolongs the sleep at a tick of the shard. jitter is any number that differs between Raft groups.
func (s *Sleep) Begin(now, jitter uint64) (wasAwake bool) {
	wasAwake = !s.asleep
	s.asleep = true
	s.until = now + WakeInterval + jitter%WakeInterval
	return wasAwake
}

// Wake ends the sleep.
func (s *Sleep) Wake() (slept bool) {
	slept = s.asleep
	s.asleep = false
	return slept
}

// Expired says whether a follower has slept long enough at a tick of the shard.
func (s *Sleep) Expired(now uint64) bool { return s.asleep && now >= s.until }

// Wakes says whether a message always wakes a replica. Any other wakes it only if the replica is busy afterwards.
func Wakes(env *transport.Envelope) bool {
	switch env.Kind {
	case transport.KindWake:
		return true
	case transport.KindRaft:
		// Answers to a leader's last messages may arrive when it sleeps already.
		return env.Raft.GetType() != raftpb.MsgAppResp && env.Raft.GetType() != raftpb.MsgHeartbeatResp
	}
	return false
}

const offerSize = 16

// Offer returns the body of a transport.KindSleep: the leader's term, and the last index, which is committed.
func Offer(term, index uint64) []byte {
	body := binary.BigEndian.AppendUint64(make([]byte, 0, offerSize), term)
	return binary.BigEndian.AppendUint64(body, index)
}

// Follower describes a replica that has got an Offer.
type Follower struct {
	Term, LastIndex uint64
	Settled         bool // everything up to LastIndex is committed and applied here
	Busy            bool // it needs ticks
	FromLeader      bool // the offer is from its leader, whose node is alive
}

// Accepts says whether a follower goes to sleep. Otherwise it must wake the sender.
func Accepts(offer []byte, f Follower) bool {
	if len(offer) != offerSize || !f.FromLeader || f.Busy {
		return false
	}

	term := binary.BigEndian.Uint64(offer)
	index := binary.BigEndian.Uint64(offer[8:])
	return f.Term == term && f.LastIndex == index && f.Settled
}
