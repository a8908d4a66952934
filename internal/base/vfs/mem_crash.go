package vfs

import (
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
)

// PowerCut decides which unsynced state survives when the power fails. Synced state always
// survives.
type PowerCut struct {
	seed uint64
	keep float64 // the probability that an unsynced sector, length or name survives
	vary bool    // draw a random probability instead of keep: one for all names, and one for each file

	chosen bool   // bits decides what survives, instead of chance
	bits   uint64 // see Choose
}

// RandomCut decides by chance, for every sector, length and name, whether it survives. The
// probability differs between files: often nothing of a file survives, or everything.
func RandomCut(seed uint64) PowerCut { return PowerCut{seed: seed, vary: true} }

// LoseUnsynced keeps exactly the synced state, and the data that StartWriteback or the kernel had
// written to the disk before.
func LoseUnsynced() PowerCut { return PowerCut{} }

// KeepUnsynced keeps everything as it was written, except the sectors that a failed sync has lost.
func KeepUnsynced() PowerCut { return PowerCut{keep: 1} }

// Choose lets a test decide which unsynced changes survive: those whose bits are set. Undecided
// says how many changes there are, so that a test can try all combinations.
func Choose(bits uint64) PowerCut { return PowerCut{chosen: true, bits: bits} }

// Undecided returns how many unsynced changes a power cut could lose at this moment. Each operation
// on names counts as one, and so does the unsynced content of each file, with its length.
func (m *Mem) Undecided() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.pending) + len(m.unsettled())
}

// unsettled numbers the files with unsynced content, each time in the same order.
func (m *Mem) unsettled() map[*fileData]int {
	at := make(map[*fileData]int)
	seen := make(map[*inode]bool)
	var visit func(*inode)
	visit = func(i *inode) {
		if i == nil || seen[i] {
			return
		}
		seen[i] = true
		if !i.isDir() {
			if !i.data.settled() || i.data.size != i.data.durSize || i.data.minSize != i.data.durSize {
				at[i.data] = len(at)
			}
			return
		}
		for _, names := range []map[string]*inode{i.dur, i.cur} {
			for _, name := range slices.Sorted(maps.Keys(names)) {
				visit(names[name])
			}
		}
	}
	visit(m.root)
	for _, op := range m.pending { // files with names that are neither in the synced nor in the latest state
		for _, ch := range op.changes {
			visit(ch.to)
		}
	}
	return at
}

func (c PowerCut) draw(rng *rand.Rand) float64 {
	if !c.vary {
		return c.keep
	}
	switch rng.IntN(4) {
	case 0:
		return 0
	case 1:
		return 1
	default:
		return rng.Float64()
	}
}

// CutReport counts the effects of a power cut, so that a test can check that it had an effect.
type CutReport struct {
	SectorsKept, SectorsLost int // unsynced sectors, including those that a failed sync had lost
	LengthsLost              int // files whose last length did not survive
	NamesKept, NamesLost     int // unsynced creations, removals and renames
}

func (r *CutReport) add(o CutReport) {
	r.SectorsKept += o.SectorsKept
	r.SectorsLost += o.SectorsLost
	r.LengthsLost += o.LengthsLost
	r.NamesKept += o.NamesKept
	r.NamesLost += o.NamesLost
}

// Crash is CrashWith(RandomCut(seed)).
func (m *Mem) Crash(seed uint64) CutReport { return m.CrashWith(RandomCut(seed)) }

// CrashWith cuts the power and turns it on again. Afterwards every open file returns fs.ErrClosed,
// and every lock is free.
func (m *Mem) CrashWith(cut PowerCut) CutReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	root, rep := m.image(cut, true)
	m.root, m.pending = root, nil
	m.dropHandles()
	m.stats.Crashes++
	m.stats.Cut.add(rep)
	return rep
}

// CrashClone is CrashCloneWith(RandomCut(seed)).
func (m *Mem) CrashClone(seed uint64) *Mem { return m.CrashCloneWith(RandomCut(seed)) }

// CrashCloneWith returns the disk as a power cut at this moment would leave it. m itself does not
// change, so that a test can cut the power at every point of one run. The clone has m's capacity
// and clock, and no faults. Its Stats contain the CutReport.
func (m *Mem) CrashCloneWith(cut PowerCut) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := NewMem(cut.seed)
	c.capacity, c.now, c.ticks = m.capacity, m.now, m.ticks
	c.root, c.stats.Cut = m.image(cut, false)
	c.used = c.root.countPages()
	return c
}

// Kill ends the process that uses the disk, as kill -9 does. Open files return fs.ErrClosed and
// locks are free. Everything that was written stays, synced or not, because the kernel still has
// it. A later power cut can remove the unsynced state.
func (m *Mem) Kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dropHandles()
	m.stats.Kills++
}

// dropHandles ends every open file and every lock. It counts the used space again, because files
// without a name are gone with their last handle.
func (m *Mem) dropHandles() {
	m.gen++
	m.locks = make(map[*inode]*memLock)
	m.root.forgetOpens()
	m.used = m.root.countPages()
}

// image returns the tree of files that survives. reuse says that m's own tree will not be used
// again, so that the result may contain parts of it.
func (m *Mem) image(cut PowerCut, reuse bool) (*inode, CutReport) {
	c := imager{
		files: len(m.pending),
		reuse: reuse, cut: cut, rng: rand.New(rand.NewPCG(cut.seed, 0x63757421)),
		names: make(map[*inode]map[string]*inode), done: make(map[*inode]*inode),
	}
	if cut.chosen {
		c.unsettled = m.unsettled()
	}
	c.surviveNames(m.pending)
	return c.copy(m.root), c.rep
}

// imager copies the state that survives a power cut.
type imager struct {
	reuse bool // files that are completely synced are not copied
	cut   PowerCut
	rng   *rand.Rand
	rep   CutReport
	names map[*inode]map[string]*inode // of directories in which an unsynced name survived
	done  map[*inode]*inode

	files     int // number of the first file among the bits of cut, which begin with the operations on names
	unsettled map[*fileData]int
}

// chance returns the probability that an unsynced change survives. number is the position of the change's bit in
// PowerCut.bits (see Choose).
func (c *imager) chance(number int) float64 {
	if !c.cut.chosen {
		return c.cut.draw(c.rng)
	}
	return float64(c.cut.bits >> number & 1)
}

// surviveNames decides for each unsynced operation on names whether it survives. An operation that depends on a lost
// operation is lost as well: see nameOp.
func (c *imager) surviveNames(pending []*nameOp) {
	keep := 0.0
	if !c.cut.chosen {
		keep = c.cut.draw(c.rng)
	}
	lost := newNameSet()
	for i, op := range pending {
		if c.cut.chosen {
			keep = c.chance(i)
		}
		survives := c.rng.Float64() < keep // always draw, so that the result for one operation does not change those of the others
		if !survives || op.dependsOn(lost) {
			lost.add(op)
			c.rep.NamesLost++
			continue
		}
		c.rep.NamesKept++
		for _, ch := range op.changes {
			if c.names[ch.dir] == nil {
				c.names[ch.dir] = maps.Clone(ch.dir.dur)
			}
			ch.applyTo(c.names[ch.dir])
		}
	}
}

// copy returns the surviving state of ino and everything below it. It goes through names in sorted
// order, so that the result repeats.
func (c *imager) copy(ino *inode) *inode {
	if n := c.done[ino]; n != nil {
		n.links++
		return n
	}
	n := &inode{mtime: ino.mtime, links: 1}
	c.done[ino] = n
	if !ino.isDir() {
		n.data = c.copyData(ino.data)
		return n
	}
	entries := ino.dur
	if e := c.names[ino]; e != nil {
		entries = e
	}
	n.cur, n.dur = make(map[string]*inode), make(map[string]*inode)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		child := c.copy(entries[name])
		n.cur[name], n.dur[name] = child, child
	}
	return n
}

// copyData returns the surviving part of a file's content.
func (c *imager) copyData(d *fileData) *fileData {
	keep := c.chance(c.files + c.unsettled[d])
	truncated := d.minSize >= d.durSize || c.rng.Float64() < keep
	size := d.durSize
	if truncated {
		size = c.survivingSize(d, keep)
	}
	if c.reuse && d.settled() {
		d.sent = nil
		return d
	}
	if size != d.size {
		c.rep.LengthsLost++
	}
	n := newFileData()
	n.size, n.durSize, n.minSize = size, size, size
	for _, ci := range slices.Sorted(maps.Keys(d.chunks)) {
		old := d.chunks[ci]
		if ci*chunkSize >= size {
			continue
		}
		nc := &chunk{alloc: old.alloc}
		if old.pages != nil {
			nc.pages = new([chunkPages]pageState)
			for i := range old.pages {
				pn := ci*chunkPages + int64(i)
				pg := clipPage(c.copyPage(d, pn, &old.pages[i], keep, truncated), size-pn*pageSize)
				nc.pages[i] = pageState{cur: pg, dur: pg}
				if pg != nil {
					nc.alloc |= 1 << i
				}
			}
		}
		for i := range int64(chunkPages) {
			if (ci*chunkPages+i)*pageSize >= size {
				nc.alloc &^= 1 << i
			} else if nc.alloc&(1<<i) != 0 {
				n.pages++
			}
		}
		n.chunks[ci] = nc
	}
	return n
}

// survivingSize draws the length of a file. If it was truncated, the truncation has survived. The
// result is the new length, the length before the file grew, or one between them, because a file
// grows on the disk while its data is being written.
func (c *imager) survivingSize(d *fileData, keep float64) int64 {
	if d.size <= d.minSize || c.rng.Float64() < keep {
		return d.size
	}
	if keep > 0 && c.rng.IntN(3) == 0 {
		return max(d.minSize, (d.minSize+c.rng.Int64N(d.size-d.minSize))/sectorSize*sectorSize)
	}
	return d.minSize
}

// copyPage draws, for every dirty sector of a page, the old or the new content.
func (c *imager) copyPage(d *fileData, n int64, p *pageState, keep float64, truncated bool) *page {
	old := p.dur
	if truncated {
		old = d.onDisk(n, p)
	}
	c.rep.SectorsLost += bits.OnesCount8(p.lost)
	if p.dirty == 0 {
		return old
	}
	var mask uint8
	for s := range pageSectors {
		if p.dirty&(1<<s) == 0 {
			continue
		}
		survives := c.rng.Float64() < keep
		if !truncated && n*pageSize+int64(s+1)*sectorSize > d.minSize {
			survives = false // it lies beyond the end that the file has on the disk
		}
		if survives {
			mask |= 1 << s
			c.rep.SectorsKept++
		} else {
			c.rep.SectorsLost++
		}
	}
	return mix(old, p.cur, mask)
}
