package checks

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// GroupLogs check the coordinators' writes to __consumer_offsets, their reads from it, and their answers to members. The
// order of that log is authoritative: everything that a coordinator tells a member must already be in the log.
type GroupLogs struct {
	w          *Model
	Groups     []*Group
	Partitions map[int32]*groupLog
	loads      map[groupLoadOf]*groupLoad
}

// groupLoadOf identifies a partition of __consumer_offsets in one process of its coordinator.
type groupLoadOf struct {
	life      engine.Life
	partition int32
}

// groupLoad describes the last time that a coordinator loaded a partition of __consumer_offsets.
type groupLoad struct {
	began, done time.Time        // while a load is running, done is zero or belongs to the previous load
	keys        map[string]int64 // the last offset of each key read; nil once the load has finished
}

func newGroupLogs(w *Model) *GroupLogs {
	return &GroupLogs{w: w, Partitions: map[int32]*groupLog{}, loads: map[groupLoadOf]*groupLoad{}}
}

// loading returns how a process has loaded a partition.
func (s *GroupLogs) loading(p *engine.Process, partition int32) *groupLoad {
	of := groupLoadOf{p.Life, partition}
	l := s.loads[of]
	if l == nil {
		l = &groupLoad{}
		s.loads[of] = l
	}
	return l
}

// groupLog is one partition of __consumer_offsets, as coordinators have seen it.
type groupLog struct {
	logs  *GroupLogs
	index int32
	// next is the end of the part of the log that is known without a gap. A coordinator may end
	// before it learns that a batch was committed. Such a batch is read when the next coordinator
	// loads the partition.
	next       int64
	known      map[int64]uint64 // checksum of each record, by its offset
	notApplied map[int64]*groupBatch
	// loader is the node that has loaded the partition last.
	loader int32
	// last is the last record of each key in the known part. If hasGaps is true, records before it
	// were compacted away before they were seen, and there may have been tombstones among them.
	last    map[string]groupKeyAt
	hasGaps bool
	// thinned has the offsets of batches that were compacted before they were first seen. A slow coordinator that wrote
	// such a batch may still report it with all its records.
	thinned []int64
}

// groupKeyAt is the last record of a key.
type groupKeyAt struct {
	at        int64
	tombstone bool
	e         groupEntry
}

// groupBatch is a decoded batch.
type groupBatch struct {
	base, end int64
	stamp     int64           // the clock of the coordinator that wrote it, in ms since 1970
	by        *engine.Process // the process that wrote the batch; nil if the batch was only seen in a read
	index     int32           // the partition of __consumer_offsets
	at        time.Time       // when it was written, in simulated time; zero if it was read
	entries   []groupEntry
}

// groupEntry is a decoded record: a committed offset, a classic group, or a part of a consumer group. If offset, group
// and consumer are all nil, the record is a tombstone. If it has no key either, it is a transaction marker.
type groupEntry struct {
	g        *Group // nil if the group is not one of the simulator's
	kind     uint8
	key      string
	what     string
	delta    int64
	sum      uint64
	part     *Partition // the partition that a committed offset is for
	offset   *OffsetOp
	stamp    int64 // the commit timestamp
	group    *kmsg.GroupMetadataValue
	member   string // the member id, in a record of a consumer group
	consumer *consumerRecord
}

// The kinds of records, by Kafka's numbers.
const (
	kindOffset  = 1
	kindClassic = 2
	kindEpoch   = 3
	kindMember  = 5
	kindCurrent = 8
)

func (e *groupEntry) tombstone() bool { return e.offset == nil && e.group == nil && e.consumer == nil }

// watchedLog is the log of a coordinator, which GroupLogs watch.
type watchedLog struct {
	coord.Log
	logs  *GroupLogs
	p     *engine.Process
	index int32
}

// Watch returns the log of a coordinator's partition of __consumer_offsets, where everything that
// is written and read is checked.
func (s *GroupLogs) Watch(p *engine.Process, partition int32, l coord.Log) coord.Log {
	return watchedLog{l, s, p, partition}
}

// Append implements coord.Log.
func (l watchedLog) Append(term uint64, batch []byte, done func(int64, error)) {
	l.Log.Append(term, batch, l.watch(l.logs.decode(batch), done))
}

// AppendTransactional implements coord.Log.
func (l watchedLog) AppendTransactional(term uint64, t partition.Transaction, batch []byte, done func(int64, error)) {
	l.Log.AppendTransactional(term, t, batch, l.watch(l.logs.decode(batch), done))
}

// EndTransaction implements coord.Log.
func (l watchedLog) EndTransaction(term uint64, e partition.Ending, done func(int64, error)) {
	l.Log.EndTransaction(term, e, l.watch(&groupBatch{end: 1, entries: []groupEntry{{}}}, done))
}

// watch wraps done, the callback of an append, so that the batch is checked if the append succeeds.
func (l watchedLog) watch(b *groupBatch, done func(int64, error)) func(int64, error) {
	b.by, b.index, b.at = l.p, l.index, l.logs.w.Clock.Now()
	return func(base int64, err error) {
		if err == nil && base >= 0 && !l.p.Dead {
			b.end += base - b.base
			b.base = base
			l.logs.partition(l.index).add(b)
		}
		done(base, err)
	}
}

// Bounds implements coord.Log. Coordinators call it when they begin to load a partition.
func (l watchedLog) Bounds() (start, end int64) {
	load := l.logs.loading(l.p, l.index)
	load.keys, load.began = map[string]int64{}, l.logs.w.Clock.Now()
	return l.Log.Bounds()
}

// Read implements coord.Log.
func (l watchedLog) Read(offset int64, maxBytes int, buf []byte) ([]byte, error) {
	batches, err := l.Log.Read(offset, maxBytes, buf)
	if err == nil && !l.p.Dead {
		l.logs.partition(l.index).read(offset, batches, l.logs.loading(l.p, l.index).keys)
	}
	return batches, err
}

func (s *GroupLogs) partition(index int32) *groupLog {
	l := s.Partitions[index]
	if l == nil {
		l = &groupLog{logs: s, index: index, known: map[int64]uint64{}, notApplied: map[int64]*groupBatch{}, last: map[string]groupKeyAt{}}
		s.Partitions[index] = l
	}
	return l
}

// Group finds a group of the simulator's by its name, or returns nil.
func (s *GroupLogs) Group(name string) *Group {
	i := slices.IndexFunc(s.Groups, func(g *Group) bool { return g.Name == name })
	if i < 0 {
		return nil
	}
	return s.Groups[i]
}

// read checks batches that a coordinator has read, beginning at an offset. Records that are missing
// between them were compacted away. It adds the keys that were read to seen, each with its last
// offset.
func (l *groupLog) read(from int64, batches []byte, seen map[string]int64) {
	expect := from
	err := record.Each(batches, func(h record.Header, raw []byte) error {
		b := l.logs.decode(raw)
		b.index = l.index
		if expect <= l.next && b.base > l.next {
			l.applyKnown(b.base)
		}
		expect = b.end
		if b.base >= l.next && int64(len(b.entries)) < b.end-b.base {
			l.hasGaps, l.thinned = true, append(l.thinned, b.base)
		}
		l.add(b)
		for i := range b.entries {
			if e := &b.entries[i]; e.g != nil {
				seen[e.key] = max(seen[e.key], b.base+e.delta)
			}
		}
		return nil
	})
	if err != nil {
		l.logs.w.Fail("%s-%d: damaged batches read at %d: %v", group.Topic, l.index, from, err)
	}
}

// add checks a committed batch, and applies batches as soon as all before them are known. A batch
// that was seen before may have lost records to compaction since, but those that are left must not
// have changed.
func (l *groupLog) add(b *groupBatch) {
	w, again := l.logs.w, b.base < l.next || l.notApplied[b.base] != nil
	for _, e := range b.entries {
		at := b.base + e.delta
		sum, ok := l.known[at]
		switch {
		case ok && sum != e.sum:
			w.Fail("%s-%d: offset %d holds two records", group.Topic, l.index, at)
		case !ok && again && !slices.Contains(l.thinned, b.base):
			w.Fail("%s-%d: a record has appeared at offset %d, where there was none before", group.Topic, l.index, at)
		}
		l.known[at] = e.sum
		if e.offset != nil {
			e.offset.at = at
		}
		if e.consumer != nil && e.kind == kindCurrent {
			e.g.consumer.written(e.member, e.consumer)
		}
	}
	if !again {
		l.notApplied[b.base] = b
		l.applyKnown(l.next)
	}
}

// applyKnown applies the batches that follow the known part of the log. It skips missing batches below the offset `to`.
func (l *groupLog) applyKnown(to int64) {
	for {
		b := l.notApplied[l.next]
		if b == nil {
			if l.next >= to {
				return
			}
			l.hasGaps = true
			l.next++
			continue
		}
		delete(l.notApplied, l.next)
		l.next = b.end
		for i := range b.entries {
			if e := &b.entries[i]; e.g != nil {
				l.logs.apply(l, b.base+e.delta, b, e)
				l.last[e.key] = groupKeyAt{b.base + e.delta, e.tombstone(), *e}
			}
		}
	}
}

// decode decodes a batch.
func (s *GroupLogs) decode(raw []byte) *groupBatch {
	h, err := record.ParseHeader(raw)
	if err != nil {
		s.w.Fail("%s: a batch that can't be read: %v", group.Topic, err)
		return &groupBatch{}
	}
	b := &groupBatch{base: h.BaseOffset, end: h.LastOffset() + 1, stamp: h.MaxTimestamp}
	if h.IsControl() {
		b.entries = []groupEntry{{}} // a marker
		return b
	}
	err = record.Records(raw, 1<<20, func(r record.Record) error {
		e, err := s.entry(r)
		var sum engine.Hash
		sum.MixBytes(r.Key)
		sum.MixBytes(r.Value)
		e.delta, e.sum = int64(r.OffsetDelta), sum.Sum
		b.entries = append(b.entries, e)
		return err
	})
	if err != nil {
		s.w.Fail("%s: a record that can't be read: %v", group.Topic, err)
	}
	return b
}

// entry decodes a record.
func (s *GroupLogs) entry(r record.Record) (e groupEntry, err error) {
	if len(r.Key) < 2 {
		return e, fmt.Errorf("a key of %d bytes", len(r.Key))
	}
	e.kind, e.key = r.Key[1], string(r.Key)
	switch e.kind {
	case 0, kindOffset:
		var k kmsg.OffsetCommitKey
		if err = k.ReadFrom(r.Key); err != nil {
			return e, err
		}
		if e.g = s.Group(k.Group); e.g == nil {
			return e, nil
		}
		e.what = fmt.Sprintf("the offset of %s-%d", k.Topic, k.Partition)
		i := slices.IndexFunc(e.g.Partitions, func(p *Partition) bool { return p.Topic == k.Topic && p.Index == k.Partition })
		if i < 0 {
			return e, fmt.Errorf("%s: %s, which no member consumes", e.g.Name, e.what)
		}
		e.part = e.g.Partitions[i]
		if r.Value == nil {
			return e, nil
		}
		var v kmsg.OffsetCommitValue
		if err = v.ReadFrom(r.Value); err != nil {
			return e, err
		}
		e.offset, e.stamp = e.g.opNamed(v.Metadata), v.CommitTimestamp
		if o := e.offset; o == nil || o.part.Topic != k.Topic || o.part.Index != k.Partition || o.Offset != v.Offset {
			return e, fmt.Errorf("%s: %s is %d (%q), which no member has committed", e.g.Name, e.what, v.Offset, v.Metadata)
		}
	case kindClassic:
		var k kmsg.GroupMetadataKey
		if err = k.ReadFrom(r.Key); err != nil {
			return e, err
		}
		if e.g = s.Group(k.Group); e.g == nil {
			return e, nil
		}
		e.what = "the group"
		if r.Value != nil {
			e.group = new(kmsg.GroupMetadataValue)
			err = e.group.ReadFrom(r.Value)
		}
	case 10, 11, 12, 13, 14, 15: // Share groups are checked by the records that they deliver.
	case 17, 19, 20, 21, 22, 23: // Streams groups are checked by the responses to their members.
	default:
		err = s.consumerEntry(&e, r)
	}
	return e, err
}

// generation is one generation of a group, as the log has it.
type generation struct {
	number      int32
	leader      string
	members     []string          // sorted
	since       int64             // when the group came to its present state, in ms since 1970 by the clock of its coordinator; -1 if that is not known
	assignments map[string]string // by member; nil until the leader has sent them
	statics     map[string]string // members by instance id
	// upgraded is true if the group has become a consumer group. It may become a classic one again
	// before its epoch has grown.
	upgraded bool
	// downgraded is true if the group was a consumer group before this generation. Its members go
	// on with the last epoch that they were told.
	downgraded bool
}

// takes reports whether the group may accept a member's offset commit with the given generation.
func (g *Group) takes(member string, generation int32) bool {
	now := g.generations[g.Generation]
	return generation == g.Generation ||
		now != nil && now.downgraded && slices.Contains(now.members, member) && g.consumer.told[toldEpoch{member, generation}] != nil
}

// apply checks a record against those before it.
func (s *GroupLogs) apply(l *groupLog, at int64, b *groupBatch, e *groupEntry) {
	g := e.g
	switch {
	case e.offset != nil:
		s.applyOffset(at, g, e, l.hasGaps)
	case e.group != nil:
		s.applyGroup(at, g, e.group, b, l.hasGaps)
	case e.part != nil:
		g.removeOffset(at, b, e.part, l.hasGaps)
	case e.kind == kindClassic:
		g.removeClassic(at, b, l.hasGaps)
	default:
		g.applyConsumer(at, b, e, l.hasGaps)
	}
}

// applyOffset checks a commit: it is in the log only once, its member belongs to the present
// generation, and the offset does not go back.
func (s *GroupLogs) applyOffset(at int64, g *Group, e *groupEntry, hasGaps bool) {
	w, o := s.w, e.offset
	before := g.state[o.part]
	switch {
	case o.applied:
		w.Fail("%s: commit %d of %s is in the log twice, the second time at %d", g.Name, o.ID, o.part, at)
	case o.generation < 0 && (len(g.consumer.members) > 0 || g.generations[g.Generation] != nil && len(g.generations[g.Generation].members) > 0):
		if !hasGaps {
			w.Fail("%s: commit %d of %s, by no member, is in the log at offset %d, and the group has members", g.Name, o.ID, o.part, at)
		}
	case o.generation < 0:
	case len(g.consumer.members) > 0:
		if why := g.consumer.mayCommit(o); why != "" && !hasGaps {
			w.Fail("%s: commit %d of %s by %s in epoch %d is in the log at offset %d: %s", g.Name, o.ID, o.part, o.Member, o.generation, at, why)
		}
	case !g.takes(o.Member, o.generation):
		w.Fail("%s: a member of generation %d has committed %s at offset %d, after generation %d began", g.Name, o.generation, o.part, at, g.Generation)
	case !hasGaps && !slices.Contains(g.generations[g.Generation].members, o.Member):
		w.Fail("%s: %s has committed %s at offset %d in generation %d, and is no member of it", g.Name, o.Member, o.part, at, g.Generation)
	}
	w.Log("%s: commit %d of %s: offset %d in generation %d at %d, given up or late: %v", g.Name, o.ID, o.part, o.Offset, o.generation, at, o.Late)
	// A late commit may overwrite a newer offset. Members normally commit only after consuming more, and there may be
	// nothing left to consume, so make them commit again.
	if o.Late {
		for _, m := range g.Members {
			m.CommitAgain(o.part)
		}
	}
	if before != nil && o.Offset < before.Offset && !o.Late && !before.Late {
		w.Fail("%s: the committed offset of %s goes back from %d to %d", g.Name, o.part, before.Offset, o.Offset)
	}
	o.applied, o.stamp = true, e.stamp
	o.version = g.versions(o.part) + 1
	g.state[o.part] = o
}

// applyGroup checks the record of a classic group: the generation does not go back, and each
// generation has one leader, one list of members, and one assignment.
func (s *GroupLogs) applyGroup(at int64, g *Group, v *kmsg.GroupMetadataValue, b *groupBatch, hasGaps bool) {
	w := s.w
	next := &generation{number: v.Generation, since: v.CurrentStateTimestamp, statics: map[string]string{}}
	next.downgraded = slices.ContainsFunc(b.entries, func(e groupEntry) bool { return e.g == g && e.kind == kindEpoch && e.tombstone() })
	if v.Leader != nil {
		next.leader = *v.Leader
	}
	for _, m := range v.Members {
		next.members = append(next.members, m.MemberID)
		if m.InstanceID != nil {
			next.statics[*m.InstanceID] = m.MemberID
		}
		if len(m.Assignment) > 0 {
			if next.assignments == nil {
				next.assignments = map[string]string{}
			}
			next.assignments[m.MemberID] = string(m.Assignment)
		}
	}
	slices.Sort(next.members)
	if v.Generation == 0 && hasGaps { // A dormant group's record follows a tombstone, which compaction may have removed.
		g.removeClassic(at, b, hasGaps)
	}
	if v.Generation < g.Generation {
		w.Fail("%s: generation %d is written at offset %d, after generation %d", g.Name, v.Generation, at, g.Generation)
		return
	}
	if was := g.generations[v.Generation]; was != nil && !was.upgraded {
		old := was.withStaticsOf(next)
		if old != was {
			w.Counts["static members back without a rebalance"]++
		}
		switch {
		case old.leader != next.leader || !slices.Equal(old.members, next.members):
			w.Fail("%s: generation %d has leader %s and members %v, then at offset %d leader %s and members %v", g.Name, v.Generation, old.leader, old.members,
				at, next.leader, next.members)
		case old.assignments != nil && !maps.Equal(old.assignments, next.assignments):
			w.Fail("%s: generation %d is assigned twice, differently, at offset %d", g.Name, v.Generation, at)
		}
	} else {
		w.Counts["group generations"]++
	}
	g.applyStatics(at, next, b, hasGaps)
	if v.Generation != g.Generation {
		g.formedAt = w.Clock.Now()
	}
	g.Generation, g.generations[v.Generation] = v.Generation, next
	g.checkOwners(next)
}

// checkOwners checks that an assignment gives no partition to two members.
func (g *Group) checkOwners(gen *generation) {
	owner := map[string]string{}
	for _, m := range gen.members {
		var a kmsg.ConsumerMemberAssignment
		if raw := gen.assignments[m]; raw == "" {
			continue
		} else if err := a.ReadFrom([]byte(raw)); err != nil {
			g.w.Fail("%s: the assignment of %s in generation %d can't be read: %v", g.Name, m, gen.number, err)
			return
		}
		for _, t := range a.Topics {
			for _, p := range t.Partitions {
				name := fmt.Sprintf("%s-%d", t.Topic, p)
				if other, ok := owner[name]; ok {
					g.w.Fail("%s: in generation %d both %s and %s own %s", g.Name, gen.number, other, m, name)
				}
				owner[name] = m
			}
		}
	}
}

// CheckJoin checks the answer to a member that joins: the log has that generation, with that leader
// and that member.
func (g *Group) CheckJoin(r *kmsg.JoinGroupResponse) {
	gen := g.generations[r.Generation]
	g.toldOf[r.MemberID] = r.Generation
	switch {
	case gen != nil && g.replaced[r.MemberID] != nil: // The member was replaced meanwhile, and gets the earlier state.
	case g.consumer.told[toldEpoch{r.MemberID, r.Generation}] != nil:
		g.w.Counts["joins of classic members of a consumer group"]++
	case gen == nil:
		g.w.Fail("%s: %s is told of generation %d, which is not in the log", g.Name, r.MemberID, r.Generation)
	case g.currentID(gen.leader) != g.currentID(r.LeaderID) || !slices.Contains(gen.members, r.MemberID):
		g.w.Fail("%s: %s is told that %s leads generation %d; in the log it is led by %s and has the members %v", g.Name, r.MemberID, r.LeaderID,
			r.Generation, gen.leader, gen.members)
	}
	g.w.Counts["joins"]++
}

// CheckSync checks that the log has the assignment that a member is told.
func (g *Group) CheckSync(number int32, member string, assignment []byte) {
	gen := g.generations[number]
	if g.consumer.toldClassic(member, number, assignment) {
		return
	}
	if gen == nil || gen.assignments[member] != string(assignment) && gen.assignments[g.currentID(member)] != string(assignment) {
		g.w.Fail("%s: %s is told an assignment in generation %d that is not in the log", g.Name, member, number)
		return
	}
	g.syncedIn[member] = number
	g.w.Counts["assignments told"]++
}

// checkReplica reads a replica of a partition of __consumer_offsets, and compares it with the
// batches that coordinators have seen.
func (l *groupLog) checkReplica(p *partition.Partition) {
	raw, err := ReadReplica(p, p.LogStart(), p.HighWatermark())
	if err != nil {
		l.logs.w.Fail("%s: reading the log: %v", group.Topic, err)
		return
	}
	seen := map[string]int64{}
	l.read(p.LogStart(), raw, seen)
	l.checkLoaded(seen)
	if l.next > p.HighWatermark() {
		l.logs.w.Fail("%s-%d: the log ends at %d, and coordinators have read up to %d", group.Topic, l.index, p.HighWatermark(), l.next)
	}
}

// Loaded checks the records that a node has read when it has loaded the groups of a partition.
func (s *GroupLogs) Loaded(p *engine.Process, partition int32, groups int64) {
	l, node := s.partition(partition), p.Node.ID
	load := s.loading(p, partition)
	l.checkLoaded(load.keys)
	load.keys, load.done = nil, s.w.Clock.Now()
	if groups > 0 && l.loader != 0 {
		if l.loader == node {
			s.w.Counts["coordinators back where they were"]++
		} else {
			s.w.Counts["coordinators moved"]++
		}
	}
	l.loader = node
}
