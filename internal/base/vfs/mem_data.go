package vfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

const (
	sectorSize  = 512  // the unit that a disk writes atomically
	pageSize    = 4096 // the unit of allocation and sharing
	pageSectors = pageSize / sectorSize
	chunkPages  = 64
	chunkSize   = pageSize * chunkPages
	allSectors  = uint8(1<<pageSectors - 1)
)

type page [pageSize]byte

var zeroPage page

// pageState holds two versions of a page: cur as a reader sees it, and dur as it certainly is on
// the disk. nil is a page of zeros. Both versions, and clones of a disk, share pages. A page is
// copied when it is written, so that a sync only copies pointers.
type pageState struct {
	cur, dur *page
	dirty    uint8 // sectors that were written since the last sync; bit i is sector i
	lost     uint8 // sectors that a failed sync has lost: readers see them, but they are not on the disk, and no later sync writes them
	owned    bool  // nothing else refers to cur, so that it may be written in place
}

// chunk is chunkPages pages. pages is nil as long as all bytes are zero, so that a preallocated
// file takes almost no memory.
type chunk struct {
	alloc uint64 // pages that take space on the disk
	pages *[chunkPages]pageState
}

// fileData is the content of one file: the version that readers see, the version on the disk, and
// the versions that may be there.
//
// In pageState.cur all bytes from size on are zero, in pageState.dur all bytes from durSize on.
type fileData struct {
	chunks    map[int64]*chunk
	unsettled map[int64]struct{} // chunks with dirty or lost sectors
	size      int64
	// durSize is the length on the disk, and minSize the smallest length since the last sync. If
	// minSize < durSize, a truncation is unsynced, and bytes that were written beyond minSize since
	// then can only be on the disk if the truncation is.
	durSize, minSize int64
	pages            int64 // number of allocated pages
	// tainted says that bytes have changed without being written. A machine notices that once it reads
	// them from its disk, so that from then on nothing of the file counts as cached.
	tainted bool
	sent    []sent // parts that the kernel may still be sending; a power cut ends that
}

func newFileData() *fileData {
	return &fileData{chunks: make(map[int64]*chunk), unsettled: make(map[int64]struct{})}
}

// page returns page number n, or nil if it is all zeros and create is false.
func (d *fileData) page(n int64, create bool) *pageState {
	c := d.chunks[n/chunkPages]
	if c == nil {
		if !create {
			return nil
		}
		c = &chunk{}
		d.chunks[n/chunkPages] = c
	}
	if c.pages == nil {
		if !create {
			return nil
		}
		c.pages = new([chunkPages]pageState)
	}
	return &c.pages[n%chunkPages]
}

// allocate allocates page n, unless it is allocated already. take reports whether there is space
// for it.
func (d *fileData) allocate(n int64, take func() bool) bool {
	c := d.chunks[n/chunkPages]
	if c != nil && c.alloc&(1<<(n%chunkPages)) != 0 {
		return true
	}
	if !take() {
		return false
	}
	if c == nil {
		c = &chunk{}
		d.chunks[n/chunkPages] = c
	}
	c.alloc |= 1 << (n % chunkPages)
	d.pages++
	return true
}

// settled reports whether the disk holds the version that readers see, so that a power cut changes
// nothing.
func (d *fileData) settled() bool {
	return len(d.unsettled) == 0 && d.durSize == d.size && d.minSize == d.size
}

func (d *fileData) markUnsettled(n int64) { d.unsettled[n/chunkPages] = struct{}{} }

// own returns the page as readers see it, copied if necessary, so that it may be written in place.
func (p *pageState) own() *page {
	if !p.owned {
		p.cur, p.owned = p.cur.clone(), true
	}
	return p.cur
}

// clone returns a copy of a page; nil is a page of zeros. It uses append because new(page) would
// clear the memory first.
func (pg *page) clone() *page {
	if pg == nil {
		return new(page)
	}
	return (*page)(append([]byte(nil), pg[:]...))
}

// sectorMask returns the sectors that bytes [from, to) of a page touch.
func sectorMask(from, to int) uint8 {
	first, last := from/sectorSize, (to-1)/sectorSize
	return allSectors >> (pageSectors - 1 - (last - first)) << first
}

// write copies b to off and returns how many bytes there was space for. rng decides whether the
// kernel has written the sectors to the disk that are now overwritten: after a power cut a disk may
// hold any version of a sector, not only the last one.
func (d *fileData) write(b []byte, off int64, rng *rand.Rand, take func() bool) int {
	done := 0
	for done < len(b) {
		n := (off + int64(done)) / pageSize
		from := int((off + int64(done)) % pageSize)
		part := b[done:min(len(b), done+pageSize-from)]
		if !d.allocate(n, take) {
			break
		}
		d.writePage(n, from, part, rng)
		done += len(part)
		d.size = max(d.size, off+int64(done))
	}
	return done
}

func (d *fileData) writePage(n int64, from int, b []byte, rng *rand.Rand) {
	p := d.page(n, false)
	if (p == nil || p.cur == nil && p.dur == nil) && string(b) == string(zeroPage[:len(b)]) {
		return // zeros replace zeros, so that a power cut changes nothing
	}
	if p == nil {
		p = d.page(n, true)
	}
	mask := sectorMask(from, from+len(b))
	if p.dirty&mask != 0 && rng.IntN(8) == 0 {
		d.writeback(n, p, rng)
	}
	copy(p.own()[from:], b)
	p.dirty |= mask
	p.lost &^= mask
	d.markUnsettled(n)
}

// writeback writes about half of the dirty sectors of a page to the disk, as the kernel may do at
// any time. It leaves out sectors beyond the end that the file has on the disk, because they can't
// be read there before the new length is on the disk.
func (d *fileData) writeback(n int64, p *pageState, rng *rand.Rand) {
	var mask uint8
	for s := range pageSectors {
		end := n*pageSize + int64(s+1)*sectorSize
		if p.dirty&(1<<s) != 0 && end <= d.minSize && rng.IntN(2) == 0 {
			mask |= 1 << s
		}
	}
	if mask != 0 {
		p.dur = mix(p.dur, p.cur, mask)
		p.dirty &^= mask
	}
}

// writebackRange is writeback for every dirty page that [off, off+length) touches.
func (d *fileData) writebackRange(off, length int64, rng *rand.Rand) {
	for _, ci := range slices.Sorted(maps.Keys(d.unsettled)) {
		for i := range int64(chunkPages) {
			n := ci*chunkPages + i
			if p := d.page(n, false); p != nil && p.dirty != 0 && n*pageSize < off+length && (n+1)*pageSize > off {
				d.writeback(n, p, rng)
			}
		}
	}
}

// read fills b from off, as far as the file goes.
func (d *fileData) read(b []byte, off int64) int {
	if off >= d.size {
		return 0
	}
	b = b[:min(int64(len(b)), d.size-off)]
	for done := 0; done < len(b); {
		at := off + int64(done)
		from := int(at % pageSize)
		src := &zeroPage
		if p := d.page(at/pageSize, false); p != nil && p.cur != nil {
			src = p.cur
		}
		done += copy(b[done:], src[from:])
	}
	return len(b)
}

// truncate sets the length and returns how many pages it gave back.
func (d *fileData) truncate(size int64) (freed int64) {
	if size >= d.size {
		d.size = size // a hole, which reads as zeros and takes no space
		return 0
	}
	d.tainted = true
	if from := int(size % pageSize); from != 0 {
		n := size / pageSize
		if p := d.page(n, false); p != nil && p.cur != nil {
			mask := sectorMask(from, pageSize)
			clear(p.own()[from:])
			p.dirty |= mask
			p.lost &^= mask
			d.markUnsettled(n)
		}
	}
	first := (size + pageSize - 1) / pageSize
	for ci, c := range d.chunks { // in any order: nothing here is random
		for i := max(first-ci*chunkPages, 0); i < chunkPages; i++ {
			if c.alloc&(1<<i) != 0 {
				c.alloc &^= 1 << i
				freed++
			}
			if c.pages == nil {
				continue
			}
			p := &c.pages[i]
			p.cur, p.owned, p.dirty, p.lost = nil, false, 0, 0
			if p.dur != nil {
				p.dirty = allSectors
				d.unsettled[ci] = struct{}{}
			}
		}
	}
	d.pages -= freed
	d.size = size
	d.minSize = min(d.minSize, size)
	return freed
}

// onDisk returns page n as the disk holds it if an unsynced truncation has survived.
func (d *fileData) onDisk(n int64, p *pageState) *page {
	if p.dur == nil || d.minSize >= d.durSize || d.minSize >= (n+1)*pageSize {
		return p.dur
	}
	return clipPage(p.dur, d.minSize-n*pageSize)
}

// clipPage returns pg with zeros from byte end on. It does not change pg.
func clipPage(pg *page, end int64) *page {
	if pg == nil || end <= 0 {
		return nil
	}
	if end >= pageSize || string(pg[end:]) == string(zeroPage[end:]) {
		return pg
	}
	c := *pg
	clear(c[end:])
	return &c
}

// mix returns old with the sectors in mask replaced by those of pg. It changes neither.
func mix(old, pg *page, mask uint8) *page {
	switch {
	case mask == 0 || old == pg:
		return old
	case mask == allSectors && pg == nil:
		return nil
	}
	if mask == allSectors {
		return pg.clone()
	}
	c := old.clone()
	if pg == nil {
		pg = &zeroPage
	}
	for s := range pageSectors {
		if mask&(1<<s) != 0 {
			copy(c[s*sectorSize:(s+1)*sectorSize], pg[s*sectorSize:])
		}
	}
	return c
}

// sync makes everything durable except the sectors that an earlier sync has lost.
func (d *fileData) sync() {
	for ci := range d.unsettled { // in any order: nothing here is random
		c, used, lost := d.chunks[ci], false, false
		for i := range c.pages {
			p := &c.pages[i]
			if p.lost == 0 {
				if p.dirty != 0 {
					p.dur, p.owned = p.cur, false
				}
			} else {
				p.dur = mix(d.onDisk(ci*chunkPages+int64(i), p), p.cur, p.dirty)
				lost = true
			}
			p.dirty = 0
			used = used || p.cur != nil || p.dur != nil || p.lost != 0
		}
		if !used {
			c.pages = nil
		}
		if c.alloc == 0 && c.pages == nil {
			delete(d.chunks, ci)
		}
		if !lost {
			delete(d.unsettled, ci)
		}
	}
	d.durSize, d.minSize = d.size, d.size
}

// failSync is a sync that fails in the same way as on Linux: some sectors have reached the disk,
// the others are lost, and the kernel marks all of them as clean. A new length stays unsynced,
// because the file system's journal will write it later.
func (d *fileData) failSync(rng *rand.Rand) {
	for _, ci := range slices.Sorted(maps.Keys(d.unsettled)) {
		c := d.chunks[ci]
		for i := range c.pages {
			p := &c.pages[i]
			if p.dirty != 0 {
				d.writeback(ci*chunkPages+int64(i), p, rng)
				p.lost |= p.dirty
				p.dirty = 0
			}
		}
	}
}

// dropCache makes readers see the disk's content instead of the sectors that a failed sync has
// lost.
func (d *fileData) dropCache() {
	for ci := range d.unsettled {
		c := d.chunks[ci]
		for i := range c.pages {
			if p := &c.pages[i]; p.lost != 0 {
				n := ci*chunkPages + int64(i)
				p.cur, p.owned = mix(p.cur, clipPage(d.onDisk(n, p), d.size-n*pageSize), p.lost), false
				p.lost = 0
				d.tainted = true
			}
		}
	}
}

// flip inverts one bit, on the disk and for readers.
func (d *fileData) flip(off int64, bit uint) {
	d.tainted = true
	p := d.page(off/pageSize, true)
	flipped := func(pg *page) *page {
		c := pg.clone()
		c[off%pageSize] ^= 1 << (bit % 8)
		return c
	}
	shared := p.cur == p.dur
	p.cur, p.owned = flipped(p.cur), !shared
	switch {
	case shared:
		p.dur = p.cur
	case off < d.durSize:
		p.dur = flipped(p.dur)
	}
}
