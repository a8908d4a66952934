package leadership

import (
	"slices"
	"strings"
)

// Member says on which node a replica of a Raft group is.
type Member struct {
	Replica uint64
	Node    int32
}

// NodeState is a node's view of another node.
type NodeState uint8

const (
	Down      NodeState = iota // not connected
	Connected                  // without pulses: it hangs, is new, or runs a release that sends none
	Alive                      // its pulses arrive
)

// Health says whether a replica is eligible to lead.
type Health uint8

const (
	Eligible       Health = iota
	NodeIneligible        // its node should lead nothing; it can serve all records
	Damaged               // it can't serve all records
	LogHangs              // it takes no leadership, but keeps the one that it has unless it is outpaced
)

// Role is a replica's state in the raft library.
type Role uint8

const (
	Follower Role = iota
	PreCandidate
	Candidate
	Leader
)

// Progress is a leader's view of another replica.
type Progress struct {
	Replica     uint64
	Match       uint64 // the last index known to be on its disk
	Learner     bool
	Active      bool // it has answered within the last election timeout
	Replicating bool // it gets entries as they come: it is neither probed nor sent a snapshot
}

// Observation is the situation of a replica at one moment. No method keeps or changes its slices
// and its map.
type Observation struct {
	Now    uint64 // the replica's ticks so far
	Health Health

	// Term, Leader, Leads and Serves are as the replica has last published them. Leader is a
	// replica id, 0 if there is none. Role is the library's state, which may be one step ahead.
	Term, Leader  uint64
	Leads, Serves bool
	Role          Role
	Transferring  bool // the library transfers the leadership

	Voters  []uint64 // the incoming voters if the configuration is joint
	Joint   bool
	Members []Member
	Nodes   map[int32]NodeState
	Others  []Progress // by ascending id; empty unless Leads
	NodeHealth
	// Successor is the replica that wins a tie for a transfer, so that a stopping node's leaderships spread. 0: there is none.
	Successor uint64

	// Only Tick reads the rest.
	LastIndex   uint64
	Busy        bool   // an entry is not applied yet, or other work needs ticks
	WriteTicks  uint64 // how long the writes of the node's log have recently taken
	NeverSleeps bool
}

// NodeOf returns the node that a replica is on, or -1 and false if it is unknown.
func (o *Observation) NodeOf(replica uint64) (node int32, ok bool) {
	for _, m := range o.Members {
		if m.Replica == replica {
			return m.Node, true
		}
	}
	return -1, false
}

// StateOf returns the state of a replica's node. An unknown one is Down.
func (o *Observation) StateOf(replica uint64) NodeState {
	node, _ := o.NodeOf(replica)
	return o.Nodes[node]
}

// stays says whether a replica is a voter, also after a membership change that is under way.
func (o *Observation) stays(replica uint64) bool { return slices.Contains(o.Voters, replica) }

// Action is a set of things to do, in the order of the constants.
type Action uint16

// Nothing is the empty set.
const Nothing Action = 0

const (
	WakeLeader       Action = 1 << iota // ask the leader for a heartbeat, because it may be asleep
	KeepFollowers                       // have raft count the voters on live nodes as active
	Tick                                // give raft the tick
	ForgetLeader                        // have raft grant pre-votes again
	Campaign                            // begin a pre-vote
	Depose                              // begin an election in which followers vote although they hear their leader
	Transfer                            // make Decision.To the leader
	ReportIneligible                    // tell the leader that this replica should not lead
	Sleep                               // tell the others on live nodes to sleep, and sleep
)

// Has says whether b is in the set.
func (a Action) Has(b Action) bool { return a&b != 0 }

func (a Action) String() string {
	var names []string
	for i, name := range []string{"wake the leader", "keep followers", "tick", "forget the leader",
		"campaign", "depose", "transfer", "report unfit", "sleep"} {
		if a.Has(1 << i) {
			names = append(names, name)
		}
	}
	if names == nil {
		return "nothing"
	}
	return strings.Join(names, ", ")
}

// Decision is the answer to an Observation.
type Decision struct {
	Do  Action
	To  uint64 // the replica that a Transfer goes to
	Why Reason // of a Transfer
}
