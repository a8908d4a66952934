package partition

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// These tests enumerate the faults that the promise of docs/data-corruption.md covers, for three replicas.
// They run a fixed sample. With CHRONIK_EVERY_FAULT=1 (make suite NAME=everyfault) they run all cases.

var everyFault = os.Getenv("CHRONIK_EVERY_FAULT") != ""

// enumeration runs the cases of one test and one fixture.
type enumeration struct {
	t         *testing.T
	fixture   string
	layouts   [3]layout // of the sound replicas
	oneOf     int       // how many cases a sampled one stands for
	seen, ran int
}

func enumerate(t *testing.T, oneOf int, cases func(*enumeration)) {
	long.OneThread(t)
	for i, fixture := range []string{plainLog, endsInExtent, compactedLog, cleanedLog} {
		t.Run(fixture, func(t *testing.T) {
			e := &enumeration{t: t, fixture: fixture, oneOf: oneOf, seen: i * oneOf / 4}
			x := newTrial(t, fixture, "")
			defer x.stop()
			for i, nd := range x.nodes {
				e.layouts[i] = x.layoutOf(nd)
			}
			if rows := x.nodes[0].rows(); len(rows) != 3 || rows[2].Shared != (fixture == endsInExtent) {
				t.Fatalf("the fixture has the segments %+v", rows)
			}
			cases(e)
			t.Log(e.ran, "cases")
		})
	}
}

// sampled says whether the next case runs.
func (e *enumeration) sampled() bool {
	e.seen++
	return everyFault || e.seen%e.oneOf == 0
}

func (e *enumeration) begin(name string) *trial {
	e.ran++
	return newTrial(e.t, e.fixture, name)
}

// layout describes a sound replica. It is the same in all trials of a fixture.
type layout struct {
	held   []tinyBatch
	blocks []tinyBlock
	files  []string
	sizes  map[string]int64
}

type tinyBlock struct {
	log, seal string
	bytes     byteRange
	offsets   offsetSet
}

func (x *trial) layoutOf(nd *node) layout {
	l := layout{held: x.held(nd), files: filesOf(x.t, nd.p), sizes: map[string]int64{}}
	for _, name := range l.files {
		l.sizes[name] = int64(len(nd.backUp(name)))
	}
	for _, row := range nd.rows() {
		block, from := tinyBlock{log: nd.fileOf(row, manifest.Log), seal: nd.fileOf(row, manifest.Seal)}, row.Base
		l.sizes[block.log] = min(l.sizes[block.log], row.End.Pos+128) // an extent's uncommitted batch, and a few of its zeros
		for _, b := range x.parse(nd.backUp(block.log)[:row.End.Pos]) {
			to := b.BaseOffset + 1
			if block.bytes.to += int64(len(b.raw)); block.bytes.to == row.End.Pos {
				to = row.End.Offset
			} else if block.bytes.to-block.bytes.from < tinySeals.BlockBytes {
				continue
			}
			block.offsets = offsetsIn(from, to)
			l.blocks = append(l.blocks, block)
			from, block.bytes.from = to, block.bytes.to
		}
	}
	return l
}

// fileFault is damage to one replica's files.
type fileFault struct {
	name string
	do   func(*node)
}

func (f fileFault) String() string { return f.name }

func flipped(name string, at int64) fileFault {
	return fileFault{fmt.Sprint("byte ", at, " of ", name), func(nd *node) { nd.flip(name, at, uint(at%8)) }}
}

func removed(name string) fileFault {
	return fileFault{"removed " + name, func(nd *node) { must(nd.c.t, nd.fs.Remove(name)) }}
}

// overwrite changes a file in place, so that open descriptors see the change.
func (nd *node) overwrite(name string, content []byte) {
	f, err := nd.fs.OpenReadWrite(name)
	must(nd.c.t, err)
	_, err = f.WriteAt(content, 0)
	must(nd.c.t, errors.Join(err, f.Truncate(int64(len(content))), f.Sync(), f.Close()))
}

// singleFaults returns the faults of each file and sector, and of some bytes and lengths in each
// batch and page. The tests of package segment try all bytes and lengths.
func (l *layout) singleFaults() (list []fileFault) {
	const sector, stride = 128, 17
	for _, name := range l.files {
		edit := func(what string, which any, change func(nd *node, b []byte) []byte) {
			list = append(list, fileFault{fmt.Sprint(name, " "+what+" ", which), func(nd *node) { nd.overwrite(name, change(nd, nd.backUp(name))) }})
		}
		list = append(list, removed(name))
		edit("grown by", l.sizes[name], func(_ *node, b []byte) []byte { return append(b, b...) })
		for at := int64(0); at < l.sizes[name]; at += stride {
			list = append(list, flipped(name, at))
			edit("cut at", at, func(_ *node, b []byte) []byte { return b[:at] })
		}
		for _, block := range l.blocks {
			if block.log == name && block.bytes.from > 0 {
				edit("cut at", block.bytes.from, func(_ *node, b []byte) []byte { return b[:block.bytes.from] })
			}
		}
		for _, other := range l.files[:slices.Index(l.files, name)] {
			edit("exchanged with", other, func(nd *node, b []byte) []byte {
				defer nd.overwrite(other, b)
				return nd.backUp(other)
			})
		}
		for at := int64(0); at < l.sizes[name]; at += sector {
			end := min(at+sector, l.sizes[name])
			list = append(list, fileFault{fmt.Sprint(name, " unreadable at ", at), func(nd *node) { nd.bad = map[string]byteRange{name: {at, end}} }})
			edit("zeroed at", at, func(_ *node, b []byte) []byte { clear(b[at:end]); return b })
			edit("outdated at", at, func(_ *node, b []byte) []byte { clear(b[(at+end)/2 : end]); return b })
			for _, other := range l.files {
				if other != name && l.sizes[other] > at {
					edit("has the sector of "+other+" at", at, func(nd *node, b []byte) []byte { copy(b[at:end], nd.backUp(other)[at:]); return b })
				}
			}
		}
	}
	return list
}

// unitFaults returns a fault for each block, page and file, in this order.
func (l *layout) unitFaults() (list []fileFault) {
	for i, b := range l.blocks {
		list = append(list, flipped(b.log, b.bytes.from+[]int64{7, 15, 40}[i%3])) // offset, epoch, time
	}
	for _, name := range l.files {
		for at := int64(0); path.Ext(name) == manifest.Seal && at < l.sizes[name]; at += tinySeals.PageBytes() {
			list = append(list, flipped(name, at+50))
		}
	}
	for _, name := range l.files {
		list = append(list, removed(name))
	}
	return list
}

// hit applies faults. They may cost the changed blocks, and a segment of which both files changed.
func (l *layout) hit(nd *node, faults []fileFault) (lost loss) {
	before, after := map[string][]byte{}, map[string][]byte{}
	for _, name := range l.files {
		before[name] = nd.backUp(name)
	}
	for _, f := range faults {
		f.do(nd)
	}
	for _, name := range l.files {
		after[name], _ = vfs.ReadFile(nd.fs, name, 1<<20) // a missing file counts as empty
	}
	differs := func(name string, r byteRange) bool {
		bad, got := nd.bad[name], after[name]
		return bad.from < r.to && r.from < bad.to || int64(len(got)) < r.to || !bytes.Equal(got[r.from:r.to], before[name][r.from:r.to])
	}
	for _, b := range l.blocks {
		both := differs(b.seal, byteRange{0, l.sizes[b.seal]}) && differs(b.log, byteRange{0, l.sizes[b.log]})
		if both || differs(b.log, b.bytes) {
			lost = loss{lost.offsets | b.offsets, lost.aborts || both}
		}
	}
	return lost
}

// damage tries faults on stopped and on running nodes. The first list is for the node first, and a
// second one for the next node.
func (e *enumeration) damage(first int, faults ...[]fileFault) {
	for _, running := range []bool{false, true} {
		if e.sampled() {
			e.tryDamage(first, running, faults)
		}
	}
}

func (e *enumeration) tryDamage(first int, running bool, faults [][]fileFault) {
	x := e.begin(fmt.Sprintf("from node %d on: %v; running: %v", first, faults, running))
	defer x.finish()
	nodes, lostOnAll := slices.Concat(x.nodes[first:], x.nodes[:first]), ^offsetSet(0)
	hit := nodes[:len(faults)]
	for i, nd := range hit {
		if running {
			nd.contents() // opens the files, and leaves cursors
		} else {
			nd.down(0, true)
		}
		lost := e.layouts[nd.id].hit(nd, faults[i])
		if lostOnAll &= lost.offsets; !running {
			nd.open()
		}
		x.question(nd, e.layouts[nd.id].held, lost)
	}
	x.write("later", []byte("1"))
	x.flow()
	for _, nd := range hit {
		nd.scrub()
	}
	if len(hit) == 2 { // at first they have only each other
		x.drop = func(env transport.Envelope) (copies int) {
			if env.From == (replicaOf{nodes[2]}).ID() {
				return 0
			}
			return 1
		}
		if !x.heal() && lostOnAll == 0 {
			x.t.Fatalf("they do not repair each other: %+v, %+v", hit[0].p.Damage(), hit[1].p.Damage())
		}
		x.drop = nil
	}
	x.elect(nodes[2].id, false)
	x.wantSound(hit...)
}

// distinct returns the layouts of the first replica, and of those that differ from it.
func (e *enumeration) distinct() []layout {
	if e.fixture == plainLog || e.fixture == endsInExtent {
		return e.layouts[:1]
	}
	return e.layouts[:]
}

func TestEveryFaultOfAFileOrSector(t *testing.T) {
	enumerate(t, 53, func(e *enumeration) {
		for id, l := range e.distinct() {
			for _, f := range l.singleFaults() {
				e.damage(id, []fileFault{f})
			}
		}
	})
}

func TestEveryFaultInPairs(t *testing.T) {
	long.Test(t)
	enumerate(t, 67, func(e *enumeration) {
		for id, l := range e.distinct() {
			own, next := l.unitFaults(), e.layouts[(id+1)%3].unitFaults()
			for i, a := range own {
				for _, b := range own[i+1:] {
					e.damage(id, []fileFault{a, b})
				}
				for _, b := range next {
					e.damage(id, []fileFault{a}, []fileFault{b})
				}
			}
		}
	})
}

// cutWork is work of a follower during which its power fails.
type cutWork struct {
	name    string
	repairs bool // the replica has damage before
	prepare func(*trial, *node)
	do      func(*trial, *node)
}

// writeMore commits more than a segment, which only the leader applies.
func writeMore(x *trial, _ *node) {
	for _, key := range strings.Fields("a f g f h e i j") {
		x.write(key, []byte("3"))
	}
}

// writeAndTrim is writeMore, and moves the log start behind the end of the followers.
func writeAndTrim(x *trial, nd *node) {
	writeMore(x, nd)
	x.start = nd.p.HighWatermark() + 1
	x.leader.p.DeleteRecords(x.start, func(_ int64, err error) { must(x.t, err) })
	x.write("k", []byte("3"))
}

var cutWorks = []cutWork{
	{"flush", false, writeMore, func(_ *trial, nd *node) { nd.apply() }},
	{"trim", false, writeAndTrim, func(_ *trial, nd *node) { nd.apply() }},
	{"delta", false, writeMore, func(_ *trial, nd *node) { nd.catchUp() }},
	{"full copy", false, writeAndTrim, func(_ *trial, nd *node) { nd.catchUp() }},
	{"compaction", false, func(x *trial, nd *node) {
		x.cfg.Compaction.Enabled = true
		writeMore(x, nd)
		nd.apply()
	}, func(_ *trial, nd *node) { nd.clean() }},
	{"repair", true, func(_ *trial, nd *node) { nd.damageAt(4); nd.damageAt(16) }, func(x *trial, _ *node) { x.heal() }},
	{"repair of all", true, func(_ *trial, nd *node) { nd.p.health.MarkDiverged() }, func(x *trial, _ *node) { x.heal() }},
}

// The kinds of power cuts. The first two put files and checkpoint as far apart as they can be.
const (
	keepsCheckpoints = iota // and loses all that is unsynced in the files
	keepsFiles              // and loses the checkpoints that are not synced
	keepsSome
	cutKinds
)

// cutPower runs do and a flush, and leaves the node down, as a power cut before its nth change of
// the disk would. If there are not that many, it returns false, and the power fails at the end.
func (x *trial) cutPower(nd *node, n, kind int, do func()) (within bool) {
	var left nodeCopy
	cut := func() {
		how := []vfs.PowerCut{vfs.LoseUnsynced(), vfs.KeepUnsynced(), vfs.RandomCut(uint64(n))}[kind]
		left = nodeCopy{nd.fs.CrashCloneWith(how), nd.cp}
		if kept := []int{len(nd.cps), 0, n % (len(nd.cps) + 1)}[kind]; kept > 0 {
			left.cp = nd.cps[kept-1].cp
		}
	}
	changes := 0
	nd.fs.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op&vfs.OpChanges != 0 {
			if changes++; changes == n+1 {
				cut()
			}
		}
	})
	nd.holdCP = true
	do()
	nd.flush()
	nd.holdCP = false
	nd.syncCP(len(nd.cps))
	x.settle()
	if within = changes > n; !within {
		cut()
	}
	nd.down(0, true)
	nd.fs, nd.cp = left.fs, left.cp
	return within
}

// tryCuts cuts the power at a change of the work, and, unless second is negative, at one of the
// following start. It reports whether the last cut came before the end.
func (e *enumeration) tryCuts(w cutWork, kind, first, second int) (within bool) {
	x := e.begin(fmt.Sprintf("%s: power cuts of kind %d at the changes %d and %d", w.name, kind, first, second))
	defer x.finish()
	nd := x.nodes[1]
	w.prepare(x, nd)
	within = x.cutPower(nd, first, kind, func() { w.do(x, nd) })
	start := func() {
		nd.open()
		nd.apply()
		if nd.scrub(); nd.unfit && !w.repairs {
			x.t.Fatalf("the power cut has left damage: %+v", nd.p.Damage())
		}
	}
	if second >= 0 {
		within = x.cutPower(nd, second, (kind+second)%cutKinds, start)
	}
	start()
	x.wantSound(nd)
	return within
}

func TestEveryFaultOfThePower(t *testing.T) {
	long.Test(t)
	step := 19
	if everyFault {
		step = 1
	}
	enumerate(t, step, func(e *enumeration) {
		for _, w := range cutWorks {
			for kind := range cutKinds {
				for first := (e.seen + e.ran) % step; e.tryCuts(w, kind, first, -1); first += step {
					for second := e.ran % step; kind == first%cutKinds && e.tryCuts(w, kind, first, second); {
						second += step
					}
				}
			}
		}
	})
}
