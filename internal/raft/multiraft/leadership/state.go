package leadership

import "slices"

// These times are in election timeouts.
const (
	// Leniency is how long a silent replica on a live node counts as slow.
	Leniency = 5
	// DamagedCampaignDelay is how long a corrupt replica waits for a leader before it campaigns.
	DamagedCampaignDelay = 20
	// IneligibleCampaignDelay is that wait for a replica on an ineligible node. It is shorter, because such a replica
	// can serve all records.
	IneligibleCampaignDelay = 3
	// yieldInterval is how often a leader that should not lead tries to transfer leadership.
	yieldInterval = 2
)

// These times are in ticks.
const (
	// SuccessionTicks separates the campaigns of two successors of a dead leader. It is enough
	// for the first one to be elected.
	SuccessionTicks = 3
	// ReportTicks is how often an ineligible follower reports to its leader.
	ReportTicks = 5
	// ReportLifetime is how long such a report counts.
	ReportLifetime = 4 * ReportTicks
)

// Config describes a replica.
type Config struct {
	Self          uint64 // its id
	ElectionTicks uint64
	// Spread is a hash of its id. It keeps ineligible replicas from campaigning at the same tick.
	Spread uint64
	// Campaign has it campaign from the start, without waiting for an election timeout.
	Campaign bool
}

// State is one replica's memory between observations. It is not safe for concurrent use.
type State struct {
	self, election, spread uint64

	// The leader that was last heard.
	silent    uint64 // ticks since then
	heardNode int32
	heardTerm uint64 // 0 once that leader is known to have stopped leading
	justWoke  bool   // it has not been heard since this replica woke

	// From tick campaignFrom until campaignUntil the replica campaigns while there is no leader.
	campaignFrom, campaignUntil uint64
	// deferTerm is the term of a dead leader that other replicas should succeed first. A higher
	// term shows that one of them has campaigned. 0: the replica defers to none.
	deferTerm uint64

	// The leader, which may be this replica, has been sidelined for degradedLeader ticks. This replica deposes no
	// leader before the tick deposeFrom.
	degradedLeader, deposeFrom uint64

	// A leader's knowledge of its followers.
	answered   uint64            // a bit for each voter that has answered recently
	majorityAt uint64            // the tick at which a majority had last answered
	keptAt     uint64            // the tick at which silent followers were last counted as active
	reports    map[uint64]report // the reports of ineligible followers, by replica id

	yieldedAt uint64 // the tick of the last attempt to transfer the leadership
	leaveFrom uint64 // the tick from which an outpaced leader may begin its next transfer
	wanted    wantedTransfer

	// The replica was last busy at tick idleSince, with lastIndex as its log's last index.
	idleSince, lastIndex uint64
}

// wantedTransfer is a transfer that was asked for and has found no successor yet.
type wantedTransfer struct {
	node  int32
	why   Reason
	until uint64 // the tick until which it is tried; 0: there is none
}

// New returns the state of a replica that has had no tick yet.
func New(c Config) State {
	s := State{self: c.Self, election: c.ElectionTicks, spread: c.Spread}
	if c.Campaign {
		s.campaignUntil = 2 * c.ElectionTicks
	}
	return s
}

// HeardLeader records an append, heartbeat or snapshot from the leader of a current term.
func (s *State) HeardLeader(node int32, term uint64) {
	s.silent, s.heardNode, s.heardTerm = 0, node, term
	s.justWoke = false
}

// HeardFollower records an answer to this leader. Learners do not count for a majority.
func (s *State) HeardFollower(replica uint64, voters []uint64) {
	if i := slices.Index(voters, replica); i >= 0 {
		s.answered |= 1 << i
	}
}

// report is the health that an ineligible replica has reported, and the tick until which that
// counts.
type report struct {
	health Health
	until  uint64
}

// HeardEligibility records another replica's report.
func (s *State) HeardEligibility(replica uint64, health Health, now uint64) {
	if health == Eligible {
		delete(s.reports, replica)
		return
	}
	if s.reports == nil {
		s.reports = make(map[uint64]report)
	}
	s.reports[replica] = report{health, now + ReportLifetime}
}

// Ineligible says whether another replica has recently reported that it should not lead.
func (s *State) Ineligible(replica, now uint64) bool { return s.reports[replica].until > now }

// Damaged says whether another replica has recently reported corruption.
func (s *State) Damaged(replica, now uint64) bool {
	return s.Ineligible(replica, now) && s.reports[replica].health == Damaged
}

// LeaderChanged records a new term or leader. Either may end this replica's campaigns.
func (s *State) LeaderChanged(term, leader uint64) {
	if leader != 0 || s.deferTerm != 0 && term > s.deferTerm {
		s.campaignFrom, s.campaignUntil, s.deferTerm = 0, 0, 0
	}
}

// Woke records the end of a sleep, in which the leader was silent on purpose.
func (s *State) Woke(now uint64) {
	s.idleSince = now
	s.silent = 0
	s.justWoke = true
}

// JustWoke reports whether the replica has heard no leader since its sleep ended. It then knows no more about its
// leader than a sleeping replica does.
func (s *State) JustWoke() bool { return s.justWoke }

// NeedsTicks says whether a campaign, a transfer, a report or a degraded leader keeps the replica
// from sleeping.
func (s *State) NeedsTicks(now uint64) bool {
	for _, r := range s.reports {
		if r.until > now {
			return true
		}
	}
	return s.wanted.until > 0 || now < s.campaignUntil || s.degradedLeader > 0
}
