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
	process  *process
	thread   int      // the member's index within its process
	tags     []string // its values of Settings.Tags
	load     int      // the number of its active tasks
	quota    int      // its fair number of active tasks
	standbys int      // the number of its standby tasks
	target   tasks
}

// spareCapacity returns how many more active tasks the member may get. It is negative above the quota.
func (m *plannedMember) spareCapacity() int { return m.quota - m.load }

func hasCapacity(m *plannedMember) bool { return m.spareCapacity() > 0 }

// process is a Kafka Streams process in a plan. Each of its threads is a member.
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

// Ranks of claims, from the weakest to the strongest.
const (
	onDisk    = iota + 1 // The member only has state on disk.
	copying              // It has been given the task, but has not caught up.
	following            // It is a standby, or has caught up.
	running              // It has the active task.
)

// strongerThan compares two claims by rank, then by changelog offset, and then prefers the member with the lower load.
func (c claim) strongerThan(other claim) bool {
	return cmp.Or(c.rank-other.rank, cmp.Compare(c.offset, other.offset), other.load-c.load) > 0
}

// best returns the strongest claim of an eligible member, and the zero claim if there is none.
func (t *plannedTask) best(eligible func(*plannedMember) bool) (best claim) {
	for _, c := range t.claims {
		if eligible(c.plannedMember) && (best.plannedMember == nil || c.strongerThan(best)) {
			best = c
		}
	}
	return best
}

// move changes the planned owner. m may be nil.
func (t *plannedTask) move(m *plannedMember) {
	if t.owner != nil {
		t.owner.load--
	}
	t.owner = m
	if m != nil {
		m.load++
	}
}

// give adds the task to a member's target.
func (t *plannedTask) give(m *plannedMember, r role) {
	m.target[t.task] = r
	t.copies = append(t.copies, m)
}

// newPlan returns a plan in which the tasks have the owners of the previous target.
func newPlan(g *Group, env *Env) *plan {
	p := &plan{g: g, env: env}
	p.addMembers()
	bySubtopology := p.addTasks()

	for _, m := range p.members {
		for id, rank := range p.ranks(m.id) {
			t := bySubtopology[id.sub][id.partition]
			offset, _ := knownOffset(g.reports[m.id].offsets, id)
			t.claims = append(t.claims, claim{m, rank, offset})

			switch g.target[m.id][id] {
			case active:
				t.move(m)
			case warmup:
				t.warming = m
			}
		}
	}
	return p
}

// addMembers fills p.members.
func (p *plan) addMembers() {
	processes := map[string]*process{}
	for _, id := range p.g.Members() {
		described := p.g.members[id]
		proc := processes[described.process]
		if proc == nil {
			proc = &process{}
			processes[described.process] = proc
		}

		m := &plannedMember{id: id, process: proc, thread: proc.threads, target: tasks{}}
		for _, key := range p.env.Tags {
			m.tags = append(m.tags, described.tags[key])
		}
		proc.threads++
		p.members = append(p.members, m)
	}
	slices.SortStableFunc(p.members, func(a, b *plannedMember) int { return a.thread - b.thread })
}

// addTasks fills p.subs and p.tasks, and returns the tasks by subtopology id and partition.
func (p *plan) addTasks() map[string][]*plannedTask {
	bySubtopology := map[string][]*plannedTask{}
	for _, stateful := range []bool{true, false} {
		for _, id := range sortedKeys(p.g.layout.tasks) {
			hasChangelogs := len(p.g.subs[id].StateChangelogTopics) > 0
			if hasChangelogs != stateful {
				continue
			}

			count := p.g.layout.tasks[id]
			var sub []*plannedTask
			for i := range count {
				sub = append(sub, &plannedTask{task: task{id, i}, stateful: stateful, siblings: int(count)})
			}
			bySubtopology[id] = sub
			p.subs = append(p.subs, sub)
			p.tasks = append(p.tasks, sub...)
		}
	}
	return bySubtopology
}

// ranks returns the ranks of a member's claims.
func (p *plan) ranks(id string) map[task]int {
	g := p.g
	ranks := map[task]int{}
	for t := range g.reports[id].offsets {
		if offset, _ := knownOffset(g.reports[id].offsets, t); offset > 0 {
			ranks[t] = onDisk
		}
	}

	c := g.current[id]
	for _, given := range []tasks{g.target[id], c.assigned, c.revoking} {
		for t := range given {
			r := c.role(t)
			switch {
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
