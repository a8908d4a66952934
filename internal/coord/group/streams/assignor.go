package streams

import (
	"cmp"
	"maps"
	"slices"
)

// plan is a target assignment that is being computed.
type plan struct {
	g       *Group
	env     *Env
	members []*plannedMember // the first member of each process, then the second of each, and so on
	subs    [][]*plannedTask // the tasks by subtopology and partition, stateful subtopologies first
	tasks   []*plannedTask   // the tasks of subs in one list
}

// plannedMember is a member's state in a plan.
type plannedMember struct {
	id       string
	host     *process
	thread   int      // the member's index within its process
	tags     []string // its values of Settings.Tags
	load     int      // the number of its active tasks
	quota    int      // its fair number of active tasks
	standbys int
	target   tasks
}

func (s *plannedMember) spareCapacity() int { return s.quota - s.load }

type process struct {
	threads int
	share   int // its active tasks of the subtopology that spread is placing
}

// plannedTask is a task's state in a plan.
type plannedTask struct {
	task
	stateful bool
	siblings int            // the number of tasks in its subtopology
	claims   []claim        // in the order of plan.members
	home     *plannedMember // the member that runs it or could start it soonest; nil if none has its state
	warming  *plannedMember // the member that warms it up in the previous target
	owner    *plannedMember
	copies   []*plannedMember // the members that have it in the new target, in any role
}

// claim says how much of a task's state a member has.
type claim struct {
	*plannedMember
	rank   int
	offset int64
}

// Ranks of claims, from the weakest to the strongest. The member only has state on disk (onDisk), has been given the
// task but has not caught up (copying), is a standby or has caught up (following), or has the active task (running).
const (
	onDisk = iota + 1
	copying
	following
	running
)

// best returns the strongest claim of an eligible member, and the zero claim if there is none.
func (t *plannedTask) best(eligible func(*plannedMember) bool) (best claim) {
	for _, c := range t.claims {
		if eligible(c.plannedMember) && (best.plannedMember == nil || cmp.Or(c.rank-best.rank, cmp.Compare(c.offset, best.offset), best.load-c.load) > 0) {
			best = c
		}
	}
	return best
}

func hasCapacity(s *plannedMember) bool { return s.spareCapacity() > 0 }

// move changes the planned owner. s may be nil.
func (t *plannedTask) move(s *plannedMember) {
	if t.owner != nil {
		t.owner.load--
	}
	if t.owner = s; s != nil {
		s.load++
	}
}

// give adds the task to a member's target.
func (t *plannedTask) give(s *plannedMember, r role) {
	s.target[t.task], t.copies = r, append(t.copies, s)
}

// assign returns the members with their new targets:
//
//  1. Each task stays with its owner. One without an owner goes to whoever has most of its state.
//  2. Members above their quota release tasks, and those below take them. No task moves for another
//     reason. So each move brings the group closer to balance, even if other moves are put off.
//  3. The move of a stateful task is put off until the new owner has caught up.
//  4. Stateful tasks get their standbys.
func assign(g *Group, env *Env) []*plannedMember {
	if len(g.members) == 0 {
		return nil
	}
	p := newPlan(g, env)
	for _, t := range p.tasks {
		if t.owner == nil {
			present := t.best(func(s *plannedMember) bool { return g.current[s.id].epoch != away })
			t.move(cmp.Or(present.plannedMember, t.best(func(*plannedMember) bool { return true }).plannedMember))
		}
		t.home = t.owner
	}
	byLoad := slices.SortedStableFunc(slices.Values(p.members), func(a, b *plannedMember) int { return b.load - a.load })
	for i, s := range byLoad {
		s.quota = (len(p.tasks) + len(p.members) - 1 - i) / len(p.members)
	}
	for _, t := range p.tasks {
		if t.warming != nil && t.owner.spareCapacity() < 0 && hasCapacity(t.warming) {
			t.move(t.warming)
		}
	}
	p.release()
	for _, t := range p.tasks {
		if t.owner == nil {
			t.move(t.best(hasCapacity).plannedMember)
		}
	}
	for _, sub := range p.subs {
		p.spread(sub)
	}
	p.warmUp()
	p.addStandbys()
	return p.members
}

func newPlan(g *Group, env *Env) *plan {
	p, hosts, bySub := &plan{g: g, env: env}, map[string]*process{}, map[string][]*plannedTask{}
	for _, id := range g.Members() {
		m := g.members[id]
		host := cmp.Or(hosts[m.process], &process{})
		s := &plannedMember{id: id, host: host, thread: host.threads, target: tasks{}}
		for _, key := range env.Tags {
			s.tags = append(s.tags, m.tags[key])
		}
		host.threads++
		hosts[m.process], p.members = host, append(p.members, s)
	}
	slices.SortStableFunc(p.members, func(a, b *plannedMember) int { return a.thread - b.thread })
	for _, stateful := range []bool{true, false} {
		for _, id := range sortedKeys(g.layout.tasks) {
			if n := g.layout.tasks[id]; stateful == (len(g.subs[id].StateChangelogTopics) > 0) {
				for i := range n {
					bySub[id] = append(bySub[id], &plannedTask{task: task{id, i}, stateful: stateful, siblings: int(n)})
				}
				p.subs, p.tasks = append(p.subs, bySub[id]), append(p.tasks, bySub[id]...)
			}
		}
	}
	for _, s := range p.members {
		for id, rank := range p.ranks(s.id) {
			t := bySub[id.sub][id.partition]
			offset, _ := known(g.reports[s.id].offsets, id)
			t.claims = append(t.claims, claim{s, rank, offset})
			switch g.target[s.id][id] {
			case active:
				t.move(s)
			case warmup:
				t.warming = s
			}
		}
	}
	return p
}

// ranks returns the ranks of a member's claims.
func (p *plan) ranks(id string) map[task]int {
	g, ranks := p.g, map[task]int{}
	for t := range g.reports[id].offsets {
		if offset, _ := known(g.reports[id].offsets, t); offset > 0 {
			ranks[t] = onDisk
		}
	}
	c := g.current[id]
	for _, some := range []tasks{g.target[id], c.assigned, c.revoking} {
		for t := range some {
			switch r := c.role(t); {
			case r == active:
				ranks[t] = running
			case r == standby || g.caughtUp(id, t, p.env):
				ranks[t] = following
			default:
				ranks[t] = copying
			}
		}
	}
	maps.DeleteFunc(ranks, func(t task, _ int) bool { return !g.layout.has(t) })
	return ranks
}

// release takes tasks from members above their quota. It picks the subtopologies that are most
// overrepresented in their process, and prefers tasks whose state is on a member with spare capacity.
func (p *plan) release() {
	type part struct {
		host *process
		sub  string
	}
	type offer struct {
		*plannedTask
		taker, own, surplus int
	}
	shares, offers := map[part]int{}, map[*plannedMember][]offer{}
	for _, t := range p.tasks {
		if s := t.owner; s != nil {
			if shares[part{s.host, t.sub}]++; s.spareCapacity() < 0 {
				offers[s] = append(offers[s], offer{plannedTask: t, taker: t.best(hasCapacity).rank, own: t.best(func(o *plannedMember) bool { return o == s }).rank})
			}
		}
	}
	for _, s := range p.members {
		list, before := offers[s], map[string]int{}
		slices.SortStableFunc(list, func(a, b offer) int { return cmp.Or(b.taker-a.taker, a.own-b.own, int(b.partition-a.partition)) })
		for i, o := range list {
			list[i].surplus = (shares[part{s.host, o.sub}]-before[o.sub])*len(p.members) - o.siblings*s.host.threads
			before[o.sub]++
		}
		slices.SortStableFunc(list, func(a, b offer) int { return b.surplus - a.surplus })
		for _, o := range list[:max(-s.spareCapacity(), 0)] {
			shares[part{s.host, o.sub}]--
			o.move(nil)
		}
	}
}

// spread gives a subtopology's remaining tasks to the processes that have the fewest tasks of this subtopology per
// thread.
func (p *plan) spread(sub []*plannedTask) {
	for _, t := range sub {
		if t.owner != nil {
			t.owner.host.share++
		}
	}
	for _, t := range sub {
		if t.owner != nil {
			continue
		}
		var to *plannedMember
		for _, s := range p.members {
			if hasCapacity(s) && (to == nil || cmp.Or(s.host.share*to.host.threads-to.host.share*s.host.threads, to.spareCapacity()-s.spareCapacity()) < 0) {
				to = s
			}
		}
		t.move(to)
		to.host.share++
	}
	for _, t := range sub {
		t.owner.host.share = 0
	}
}

// warmUp adds the active tasks to the target assignments. A task whose new owner would have to restore
// its state stays where it is, and some of those owners get a warm-up task. Warm-ups in progress have
// priority.
func (p *plan) warmUp() {
	var begun, others []*plannedTask
	for _, t := range p.tasks {
		leaves := t.stateful && t.home != nil && t.home.host != t.owner.host
		switch {
		case !leaves || p.env.Warmups == 0 || !p.g.members[t.owner.id].warmsUp || p.g.caughtUp(t.owner.id, t.task, p.env):
			t.give(t.owner, active)
		case t.warming == t.owner:
			begun = append(begun, t)
		default:
			others = append(others, t)
		}
	}
	for i, t := range append(begun, others...) {
		if t.give(t.home, active); i < p.env.Warmups {
			t.give(t.owner, warmup)
		}
	}
}

// addStandbys keeps the well-placed standby replicas, and then adds the missing ones. A warm-up never
// displaces an existing standby, but makes a new one unnecessary.
func (p *plan) addStandbys() {
	stateful := slices.DeleteFunc(slices.Clone(p.tasks), func(t *plannedTask) bool { return !t.stateful })
	fair := (len(stateful)*p.env.Standbys + len(p.members) - 1) / len(p.members)
	for _, keeping := range []bool{true, false} {
		for _, t := range stateful {
			for n := 0; n < p.env.Standbys && (keeping || len(t.copies) <= p.env.Standbys); n++ {
				s, rank := p.nextStandby(t, fair)
				if s == nil || keeping && (rank < copying || s.standbys >= fair) {
					break
				}
				t.give(s, standby)
				s.standbys++
			}
		}
	}
}

// nextStandby returns the best member for another copy of a task, with the rank of its claim. It
// returns nil if every process has a copy. Tags matter most, then a fair load, then state.
func (p *plan) nextStandby(t *plannedTask, fair int) (best *plannedMember, bestRank int) {
	var least [5]int
	claims := t.claims
	for _, s := range p.members {
		rank, alike := 0, 0
		if len(claims) > 0 && claims[0].plannedMember == s {
			rank, claims = claims[0].rank, claims[1:]
		}
		if slices.ContainsFunc(t.copies, func(o *plannedMember) bool { return o.host == s.host }) {
			continue
		}
		for i, value := range s.tags {
			if value == "" || slices.ContainsFunc(t.copies, func(o *plannedMember) bool { return o.tags[i] == value }) {
				alike++
			}
		}
		if cost := [...]int{alike, s.standbys / fair, -rank, s.standbys, s.load}; best == nil || slices.Compare(cost[:], least[:]) < 0 {
			best, bestRank, least = s, rank, cost
		}
	}
	return best, bestRank
}
