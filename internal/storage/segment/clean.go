package segment

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Clean begins a compaction pass; a log has one at a time. The pass replaces segments in memory, and each checkpoint
// makes its progress durable. The errors of its steps are *files.DamageError, *files.IOError, ErrClosed, and
// ErrReplaced after a repair: then begin another pass.
func (l *Log) Clean(o compact.Options) *compact.Pass {
	l.mu.RLock()
	cleanable, stalled := l.cleanableLocked(o.Limit, o.Now, o.MinLag)
	c := &cleaning{
		log:     l,
		sources: l.segs[:segmentAt(l.segs, cleanable.To)],
		repairs: l.repairs,
		stall:   stalled,
		start:   l.head.Start,
		limit:   l.cfg.SegmentBytes,
		out:     writer{log: l, class: iosched.Compaction, canWait: true},
	}
	for _, s := range c.sources {
		c.segments = append(c.segments, compact.Segment{Base: s.row.Base, End: s.row.End.Offset, Size: s.row.End.Pos})
	}
	l.mu.RUnlock()

	o.Map.Reset(cleanable.To - cleanable.From)
	return compact.Begin(c, cleanable.From, cleanable.To, stalled.unread, o)
}

// cleaning implements compact.Log for one pass; that interface documents its methods. It skips the
// blocks below the log start, because no repair would fix their corruption.
type cleaning struct {
	log      *Log
	sources  []*segment
	segments []compact.Segment // describes sources

	// These fields are copied from the log when the pass begins.
	repairs int
	stall   stall
	start   int64 // the log start
	limit   int64 // segment.bytes

	in        reader
	buf       []byte // the blocks that were read last
	rest      []byte // the batches in buf that Next has yet to return
	base      int64  // offset of the batch that Next has returned last
	read      int64  // bytes read so far
	unstalled bool   // the batch at stall.unread was rewritten or removed
	out       writer
}

func (c *cleaning) Segments() []compact.Segment { return c.segments }

func (c *cleaning) Deleted(err error) int {
	st := c.log.State()
	if !errors.Is(err, ErrReplaced) || st.Repairs != c.repairs {
		return 0
	}
	return sort.Search(len(c.segments), func(i int) bool { return c.segments[i].End > st.Start })
}

// reader returns a reader at the first block of source i that is not below the log start.
func (c *cleaning) reader(i int) (reader, error) {
	r := view{log: c.log, segs: c.sources}.reader(c.segments[i].Base)
	r.class = iosched.Compaction
	err := r.seek(c.start)
	return r, err
}

func (c *cleaning) Open(i int) (aborted []compact.Aborted, err error) {
	c.in, err = c.reader(i)
	if err != nil {
		return nil, err
	}
	c.rest = nil

	// The lookup uses the whole log, because the markers may lie in later segments.
	var list []index.Aborted
	err = c.log.withView(func(v view) (err error) {
		if !slices.Contains(v.segs, c.in.seg) {
			return ErrReplaced
		}
		list, err = v.aborted(c.in.at.Offset, c.segments[i].End)
		return err
	})

	for _, txn := range list {
		aborted = append(aborted, compact.Aborted{ProducerID: txn.ProducerID, First: txn.First, Last: txn.Last})
	}
	return aborted, err
}

func (c *cleaning) Next() (h record.Header, b []byte, err error) {
	for len(c.rest) == 0 {
		if c.in.done() {
			return h, nil, nil
		}
		c.buf, err = c.in.read(c.buf[:0], chunkBytes, math.MaxInt64)
		if err != nil {
			return h, nil, err
		}
		c.rest = c.buf
		c.read += int64(len(c.buf))
	}

	h, _ = record.ParseHeader(c.rest) // The reader has verified it.
	b = c.rest[:h.Size()]
	c.rest = c.rest[h.Size():]
	c.base = h.BaseOffset
	return h, b, nil
}

func (c *cleaning) Newest(h record.Header, b []byte) int64 { return c.in.index.Newest(h, b) }

func (c *cleaning) Unreadable(h record.Header, err error) int64 {
	c.log.noteOpaque(h, err)
	return index.HeaderTime(h)
}

func (c *cleaning) Traffic() (read, written int64) { return c.read, c.out.written }

func (c *cleaning) Replace(i int) compact.Replacement { return &replacement{c: c, first: i, last: i} }

func (c *cleaning) Cleaned(below, unread, deleteAt int64) error {
	l := c.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.repairs != c.repairs {
		return ErrReplaced
	}

	// The log is clean only up to the first batch that could not be read.
	progress := &l.head.Cleaning
	progress.Clean = max(progress.Clean, min(below, unread))
	progress.DeleteAt = deleteAt

	// If passes have gone further than that, the stall keeps the next one from repeating their work.
	l.stall = stall{passed: max(c.stall.passed, below), unread: unread}
	if l.stall.passed <= progress.Clean || c.unstalled {
		l.stall = noStall
	}

	l.env.Changed()
	return l.writableLocked()
}

// replacement implements compact.Replacement, which documents its methods. It goes through three states:
//
//  1. As long as its output equals its only source segment, it writes nothing.
//  2. At the first difference it falls behind. CatchUp then rereads, verifies and writes the unchanged prefix, and
//     after that what is left of the batch that differed.
//  3. From then on it writes each batch as it is added.
type replacement struct {
	c           *cleaning
	first, last int   // indexes of its sources
	size        int64 // bytes that were added
	differs     bool  // it is in state 2 or 3

	// These fields are for state 2.
	behind      bool
	prefixBytes int64  // bytes before the first difference
	source      reader // rereads the unchanged prefix
	waiting     []byte // what compaction kept of the first changed batch, to be written after the prefix
	newest      int64  // the largest timestamp in waiting
}

// noteDifference records that the output differs from the first source after the bytes that were added so far.
func (p *replacement) noteDifference() {
	if p.differs {
		return
	}
	p.differs = true
	p.behind = true
	p.prefixBytes = p.size
}

func (p *replacement) Add(b []byte, newest int64, changed bool) error {
	if changed {
		p.noteDifference()
		if p.c.base == p.c.stall.unread {
			p.c.unstalled = true
		}
	}
	p.size += int64(len(b))

	if !p.differs {
		return nil
	}
	if p.behind {
		p.waiting = bytes.Clone(b)
		p.newest = newest
		return nil
	}
	return p.write(b, newest)
}

func (p *replacement) write(b []byte, newest int64) error {
	if len(b) == 0 {
		return nil
	}
	h, err := record.CheckHeader(b)
	if err != nil {
		return err
	}
	return p.c.out.add(h, b, newest)
}

func (p *replacement) Extend() bool {
	fits := p.size+p.c.segments[p.last+1].Size <= p.c.limit
	if fits {
		p.last++
		p.noteDifference()
	}
	return fits
}

func (p *replacement) Behind() bool { return p.behind }

func (p *replacement) CatchUp() (err error) {
	c := p.c

	// The first call creates the file.
	if len(c.out.segs) == 0 {
		p.source, err = c.reader(p.first)
		if err != nil {
			return err
		}
		return c.out.begin(c.segments[p.first].Base)
	}

	if c.out.builder.End.Pos != p.prefixBytes {
		return p.copyPrefix()
	}

	p.behind = false
	return p.write(p.waiting, p.newest)
}

// copyPrefix copies the next piece of the unchanged prefix.
func (p *replacement) copyPrefix() (err error) {
	w := &p.c.out
	buf := scratch.Get().(*[]byte)
	defer scratch.Put(buf)

	missing := p.prefixBytes - w.builder.End.Pos
	*buf, err = p.source.read((*buf)[:0], min(chunkBytes, missing), math.MaxInt64)
	p.c.read += int64(len(*buf))
	if err != nil {
		return err
	}

	for h, b := range batchesOf(*buf) {
		if w.builder.End.Pos >= p.prefixBytes {
			break // The prefix may end within a block.
		}
		if err := w.add(h, b, p.source.index.Newest(h, b)); err != nil {
			return err
		}
	}
	return nil
}

func (p *replacement) Commit(holes int64) (size int64, swapped bool, err error) {
	if !p.differs {
		return p.size, false, nil
	}

	c := p.c
	if err := c.out.end(c.segments[p.last].End); err != nil {
		return 0, false, err
	}

	l := c.log
	l.mu.Lock()
	defer l.mu.Unlock()

	// If the log start has passed a source, the new file would bring back bytes that retention has freed.
	sourceRetired := c.sources[p.first].omittedBy != 0
	if l.repairs != c.repairs || sourceRetired {
		return 0, false, ErrReplaced
	}
	if err := c.out.installLocked(c.sources[p.first : p.last+1]); err != nil {
		return 0, false, err
	}

	l.head.Cleaning.Holes = max(l.head.Cleaning.Holes, holes)
	if c.unstalled {
		l.stall = noStall // The next pass tries the earlier keys again, even if this one ends early.
	}
	return p.size, true, nil
}

func (p *replacement) Drop() { p.c.out.drop() }
