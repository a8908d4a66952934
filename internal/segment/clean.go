package segment

import (
	"errors"
	"math"
	"sort"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// Clean begins a pass of compaction. The log may be appended to, read and flushed meanwhile. The
// errors of its steps are *DamageError, *IOError, ErrClosed, and ErrReplaced if segments were
// replaced meanwhile: then begin another pass.
func (l *Log) Clean(o compact.Options) (*compact.Pass, error) {
	replaced := l.Replaced() // first, because a repair moves the beginning of the dirty part back
	able, err := l.Cleanable(o.Limit, o.Now, o.MinLag)
	if err != nil {
		return nil, err
	}
	o.Map.Reset(able.To - able.From) // without the lock, because there may be much memory to clear
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.closed {
		return nil, ErrClosed
	}
	c := &cleaning{log: l, replaced: replaced, passed: able.passed, unread: math.MaxInt64, removing: o.Removing}
	for _, s := range l.segs {
		if s.base < able.To && s.end <= able.To {
			c.sources = append(c.sources, s)
			c.sealed = append(c.sealed, compact.Segment{Base: s.base, End: s.end, Size: s.size})
		}
	}
	if able.passed > 0 {
		c.unread = able.unread
	}
	return compact.Begin(c, able.From, able.To, c.unread, o), nil
}

// cleaning is the compact.Log of one pass.
type cleaning struct {
	log      *Log
	sources  []*segment
	sealed   []compact.Segment // the sources, as they were when the pass began
	replaced int               // Log.replaced when the pass began
	removing func(begin bool)  // compact.Options.Removing

	passed, unread int64 // those of the CleanPoint when the pass began; 0 and MaxInt64 if not held
	shrunk         bool  // the batch at unread was rewritten or removed

	in    batchReader
	base  int64 // offset of the batch that in has read last
	tally tally // of the batches that in has read of its segment
	out   output

	copied, written int64 // bytes that out has read, and written
}

func (c *cleaning) Sealed() []compact.Segment { return c.sealed }

func (c *cleaning) Deleted(err error) int {
	segs := c.log.segments()
	if !errors.Is(replacedIfGone(err), ErrReplaced) || len(segs) == 0 || c.stale() {
		return 0
	}
	return sort.Search(len(c.sealed), func(i int) bool { return c.sealed[i].End > segs[0].base })
}

func (c *cleaning) Open(i int) (aborted []compact.Aborted, err error) {
	c.in.open(c.log, c.sources[i])
	c.tally = tally{}
	list, err := c.log.Aborted(c.sealed[i].Base, c.sealed[i].End)
	var outside *OffsetError
	if errors.As(err, &outside) {
		return nil, ErrReplaced
	}
	for _, x := range list {
		aborted = append(aborted, compact.Aborted{ProducerID: x.ProducerID, First: x.First, Last: x.Last})
	}
	return aborted, replacedIfGone(err)
}

func (c *cleaning) Next() (record.Header, []byte, error) {
	h, b, err := c.in.batch()
	if b != nil {
		c.base = h.BaseOffset
		c.tally.add(h)
	}
	// Stray bytes behind the last offset cost no record, so no repair will remove them. The pass
	// does, also if it changes no batch: lookups by time fail at them.
	if damageOf(err) != nil && c.in.next == c.in.end {
		if _, _, sound, failed := soundFrom(c.log, c.in.s, c.in.pos); !sound {
			err = failed
			c.out.differ()
		}
	}
	return h, b, replacedIfGone(err)
}

// replacedIfGone returns ErrReplaced for the error of a segment that has left the log, else err.
func replacedIfGone(err error) error {
	if errors.Is(err, errNotExist) && damageOf(err) == nil {
		return ErrReplaced
	}
	return err
}

// Verify keeps a batch whose offset has changed on the disk out of the new file, whose summary
// would count the wrong offset as right.
func (c *cleaning) Verify() error {
	if wrong, _ := c.log.counted(c.in.s, c.in.size, c.tally); wrong {
		return &DamageError{File: c.in.s.log.Path(), Reason: headerChanged}
	}
	return nil
}

func (c *cleaning) Newest(h record.Header, b []byte) int64 {
	return c.log.times.maxTs(h, b, c.log.times.uncheckedBelow.Load())
}

func (c *cleaning) Unreadable(h record.Header, err error) int64 {
	c.log.times.noteOpaque(h, err)
	return seal.HeaderTime(h)
}

func (c *cleaning) Replace(i int) compact.Replacement {
	base := c.sealed[i].Base
	c.out = output{c: c, first: i, last: i, base: base, same: true, buf: c.out.buf[:0], indexer: newIndexer(base)}
	return &c.out
}

func (c *cleaning) Cleaned(below, unread, deleteAt int64) error {
	l := c.log
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if c.stale() {
		return ErrReplaced
	}
	p := l.CleanPoint()
	p.Clean, p.DeleteAt = max(p.Clean, min(below, unread)), deleteAt
	if p.passed, p.unread = max(c.passed, below), unread; p.passed <= p.Clean || c.shrunk {
		p.passed, p.unread = 0, 0
	}
	return l.fail(l.setCleanPoint(p))
}

func (c *cleaning) Traffic() (read, written int64) { return c.in.read + c.copied, c.written }

// stale reports whether something else than this pass has replaced segments since it began.
func (c *cleaning) stale() bool {
	c.log.mu.RLock()
	defer c.log.mu.RUnlock()
	return c.log.replaced != c.replaced
}
