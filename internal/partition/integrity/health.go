package integrity

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
)

// maxOffset is above all offsets.
const maxOffset = int64(1) << 62

// Health knows which of a partition's records are damaged on this node, and reads around them. It
// is safe for concurrent use.
type Health struct {
	cfg *Config

	unfit    atomic.Bool // something is damaged
	diverged atomic.Bool // some of it differs from the other replicas' records

	mu     sync.Mutex
	damage damageList
	marked bool // the mark on disk says the same
	// explained has the places at which reads have failed, in files where an inspection has then
	// found damage. A wrong length, or a second damaged batch, lets a read fail behind its byte.
	explained []place
	// misfits has the damaged offsets at which another replica's batch did not fit between the
	// batches here.
	misfits []int64
	// divergedAt is when diverged records were last reported.
	divergedAt time.Time
}

// place is a byte of a file.
type place struct {
	file string
	at   int64
}

// NewHealth returns the health of a partition without damage.
func NewHealth(cfg *Config) *Health { return &Health{cfg: cfg} }

// Unfit says that some records are damaged, which keeps this replica from leading and from serving
// as a follower.
func (h *Health) Unfit() bool { return h.unfit.Load() }

// Diverged says that some records differ from those of the other replicas, so that nothing is
// served from here.
func (h *Health) Diverged() bool { return h.diverged.Load() }

// Damage returns the known damage of this replica.
func (h *Health) Damage() []Damage {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.damage)
}

// Open finds the damaged or missing records below the checkpoint, which describes a log from start
// to end; logStart is the checkpoint's own log start, for the report. All of these records had been
// flushed, and files are deleted only once a durable checkpoint has a log start above them. A
// replica with damage still starts, as unfit: its raft log is complete.
func (h *Health) Open(l *segment.Log, start, end, logStart int64) error {
	known, err := readMark(h.cfg.Node.FS, l.Dir(), start, end)
	if err != nil {
		return err
	}
	hadMark := len(known) > 0
	damaged := func(from, to int64) bool {
		return slices.ContainsFunc(known, func(d Damage) bool { return d.From < to && from < d.To })
	}
	if err := segment.AdoptRestored(l, damaged); err != nil {
		return err
	}
	for _, x := range l.Lost() {
		known = append(known, damageOf(x))
	}
	if first := l.StartOffset(); first > start && start < end {
		known = append(known, Damage{From: start, To: first, File: l.Dir(),
			Reason: fmt.Sprintf("the segments begin at offset %d, by the checkpoint the log starts at %d", first, logStart)})
	}
	for _, d := range known {
		if d.To = min(d.To, l.EndOffset()); d.To > start {
			h.Report(d)
		}
	}
	// The mark tells the next start which files the operator may have restored. It is removed if
	// the records that it lists have been deleted.
	if hadMark || h.Unfit() {
		if err := h.saveMark(l.Dir()); err != nil {
			h.cfg.Logger.Error("the mark of damaged records can't be written; trying again", "error", err) // the repair does
		}
	}
	return nil
}

// Report adds newly found damage; damage that is known already changes nothing. Reads refuse the
// range at once. The mark on disk and the repair follow in the background.
func (h *Health) Report(found ...Damage) {
	added := false
	h.mu.Lock()
	for _, d := range found {
		d.Rough = d.Rough && !d.Diverged // a mark of an earlier release may say both
		if d.From >= d.To || h.damage.covers(d) {
			continue
		}
		if d.Diverged {
			h.divergedAt = h.cfg.Node.Clock.Now()
		}
		added = true
		h.damage = h.damage.add(d)
		h.cfg.Node.Found.Add(1)
		h.cfg.Logger.Error("records are damaged on this node: they are not served from here, and fetched again from another replica",
			"from", d.From, "to", d.To, "file", d.File, "byte", d.Byte, "reason", d.Reason, "diverged", d.Diverged)
	}
	if added {
		h.changed()
	}
	h.mu.Unlock()
	if !added {
		return
	}
	if r := h.cfg.Partition.Raft(); r != nil {
		r.SetUnfit(true)
	}
	h.cfg.Partition.WakeAll()
	h.cfg.Partition.Schedule(Repair, 0)
}

// changed publishes the flags that follow from the list, which the mark on disk no longer equals.
// mu is held.
func (h *Health) changed() {
	h.marked = false
	h.explained = slices.DeleteFunc(h.explained, func(p place) bool {
		return !slices.ContainsFunc(h.damage, func(d Damage) bool { return d.severity() == damaged && d.File == p.file })
	})
	h.misfits = slices.DeleteFunc(h.misfits, func(at int64) bool { return !h.damage.covers(Damage{From: at, To: at + 1}) })
	h.diverged.Store(slices.ContainsFunc(h.damage, func(d Damage) bool { return d.Diverged }))
	h.unfit.Store(len(h.damage) > 0)
}

// at returns the damage at offset, nil if there is none, and up to where records are sound from
// there on: limit at most.
func (h *Health) at(offset, limit int64) (damage *Damage, sound int64) {
	return h.atLeast(roughly, offset, limit)
}

// atLeast is at without the verdicts that are less serious than least.
func (h *Health) atLeast(least severity, offset, limit int64) (damage *Damage, sound int64) {
	if !h.unfit.Load() {
		return nil, limit
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.damage {
		if d.severity() < least {
			continue
		}
		if d.From <= offset && offset < d.To {
			return &d, offset
		}
		if d.From > offset {
			return nil, min(limit, d.From)
		}
	}
	return nil, limit
}

// firstFrom returns the first damage at or above an offset, without the part below the offset.
func (h *Health) firstFrom(offset int64) (d Damage, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.damage {
		if d.To > offset {
			d.From = max(d.From, offset)
			return d, true
		}
	}
	return Damage{}, false
}

// divergedTo returns where the diverged records end that begin at an offset, or the offset if there
// are none. Their segments must be rebuilt together: the right batches may reach across the files'
// ends.
func (h *Health) divergedTo(offset int64) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.damage {
		if d.Diverged && d.From <= offset && offset < d.To {
			offset = d.To
		}
	}
	return offset
}

// noteMisfit notes that another replica's batch does not fit at a damaged offset.
func (h *Health) noteMisfit(offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Contains(h.misfits, offset) {
		h.misfits = append(h.misfits, offset)
	}
}

// mayDiffer says whether there is a sign of wrong records in [from, to), which has damage.
func (h *Health) mayDiffer(from, to int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.Diverged() || slices.ContainsFunc(h.misfits, func(at int64) bool { return from <= at && at < to })
}

func (h *Health) error(d Damage) error {
	return &DamageError{Topic: h.cfg.Topic, Partition: h.cfg.Index, Damage: d}
}

// Refusal returns an error if nothing at all may be read here, because some records differ from
// those of the other replicas.
func (h *Health) Refusal() error {
	if !h.diverged.Load() {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.damage {
		if d.Diverged {
			return h.error(d)
		}
	}
	return nil
}

// Read reads batches from offset on, below limit. It checks every CRC, reads nothing that is known
// to be damaged, and reports damage that it meets. next is the offset at which to continue, limit
// if there are no more batches below it. With exact, nothing is returned if the first batch is
// larger than maxBytes. If span is not nil, it may get the batches instead of b, as
// segment.Log.ReadOrSpan says.
func (h *Health) Read(offset, limit int64, maxBytes int, exact bool, buf []byte, span *segment.Span) (b []byte, next int64, err error) {
	damage, sound := h.at(offset, limit)
	if damage != nil {
		return nil, 0, h.error(*damage)
	}
	err = h.cfg.Store.With(func(l *segment.Log) (err error) {
		b, next, err = l.ReadOrSpan(offset, sound, maxBytes, exact, buf, span)
		return err
	})
	if err == nil && len(b) == 0 && (span == nil || span.File == nil) && sound < limit && next >= sound {
		// Nothing could be read up to the damage: a batch reaches into it, or compaction left a gap
		// in front of it.
		if d, _ := h.at(sound, limit); d != nil {
			return nil, 0, h.error(*d)
		}
	}
	return b, next, h.ReportReadError(offset, err)
}

// ReportReadError returns the error for clients of a read that failed with err. If err says that
// the read met damage, it reports that first. offset is where the read began, -1 for a search,
// which may have met the damage anywhere in the file. A file that the disk refuses to open is not
// repaired, but counts as damaged until it opens, so that another replica leads.
func (h *Health) ReportReadError(offset int64, err error) error {
	var d *segment.DamageError
	if e, ok := errors.AsType[*segment.IOError](err); ok && e.Op == "open" && errors.Is(e, syscall.EIO) {
		d = &segment.DamageError{File: e.File, Reason: "the disk can't open it", Err: e.Err}
		offset = -1 // one report stands for the whole file
	} else if !errors.As(err, &d) {
		return err
	}
	// The records at offset may be sound, and need a marker that is known to be damaged. A report
	// would keep them from other readers too, again at each retry.
	if known, ok := h.causeOf(place{d.File, d.Offset}); ok {
		return h.error(known)
	}
	if offset < 0 {
		offset = h.cfg.Partition.LogStart()
	}
	if base, ok := segment.BaseOffset(d.File); ok {
		offset = max(offset, base) // the repair inspects only the file that holds this offset
	}
	reason := d.Reason
	if d.Err != nil {
		reason += ": " + d.Err.Error()
	}
	found := Damage{From: offset, To: offset + 1, Rough: true, File: d.File, Byte: d.Offset, Reason: reason}
	h.Report(found)
	return h.error(found)
}

// Suspect reports a file whose headers can't be confirmed for another replica, unless an inspection
// has explained that. Each report keeps the file's sound records from all readers until the next
// inspection, which may come after the other replica has given up.
func (h *Health) Suspect(x segment.Lost) {
	h.mu.Lock()
	explained := slices.Contains(h.explained, place{file: x.File})
	h.mu.Unlock()
	if !explained {
		h.Report(Damage{From: max(x.From, h.cfg.Partition.LogStart()), To: x.To, Rough: true, File: x.File, Reason: x.Reason})
	}
}

// causeOf returns the exactly known damage that lets reads fail at p, if there is any.
func (h *Health) causeOf(p place) (cause Damage, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	explained := slices.Contains(h.explained, p)
	for _, d := range h.damage {
		if d.severity() == damaged && d.File == p.file && (d.Byte == p.at || explained && (!ok || d.Byte < p.at)) {
			cause, ok = d, true
		}
	}
	return cause, ok
}

// deleted says whether d lies in a file of l that is wholly below the log start. In the file that
// holds the start, damage to deleted records counts like any other: it may hide the later batches
// from readers, and keeps the scrubber from comparing the file's sum and indexes. The repair writes
// that file again from the start on. Diverged records have sound bytes, and hide nothing.
func (h *Health) deleted(l *segment.Log, d Damage) bool {
	start := h.cfg.Partition.LogStart()
	return d.To <= start && (h.Diverged() || len(l.Bases(d.To, start+1)) > 0)
}

// forget takes a range off the list: it was repaired, or deleted. Damage within the ranges in
// except stays.
func (h *Health) forget(from, to int64, except ...Damage) {
	gone := damageList{{From: from, To: to}}
	for _, x := range except {
		gone = gone.remove(x.From, x.To)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range gone {
		h.damage = h.damage.remove(x.From, x.To)
	}
	h.changed()
}

// settle replaces the rough damage within d by the damage that reading the segments has found
// there. Other verdicts stay, and so does rough damage outside d or within skipped.
func (h *Health) settle(d Damage, exact []Damage, skipped ...Damage) {
	read := damageList(skipped).uncovered(d)
	h.mu.Lock()
	defer h.mu.Unlock()
	var keep damageList
	for _, x := range h.damage {
		if x.Rough {
			keep = append(keep, read.uncovered(x)...)
		} else {
			keep = append(keep, x)
		}
	}
	h.damage = keep
	for _, x := range exact {
		h.cfg.Logger.Error("damaged records", "from", x.From, "to", x.To, "file", x.File, "byte", x.Byte, "reason", x.Reason)
		h.damage = h.damage.add(x)
	}
	if p := (place{d.File, d.Byte}); d.Rough && len(read) > 0 && !slices.Contains(h.explained, p) {
		h.explained = append(h.explained, p)
	}
	h.changed()
}

// recovered lets the replica take part in full again, once nothing is damaged and the mark is gone.
func (h *Health) recovered() {
	h.mu.Lock()
	sound := len(h.damage) == 0 && h.marked
	h.mu.Unlock()
	if r := h.cfg.Partition.Raft(); sound && r != nil {
		r.SetUnfit(false)
		if h.Unfit() { // damage was reported since, perhaps before the line above
			r.SetUnfit(true)
			return
		}
		h.cfg.Logger.Info("all records of this replica are sound again")
		h.cfg.Partition.WakeAll()
	}
}

// Replaced forgets all damage: another generation has taken the place of all segments.
func (h *Health) Replaced() {
	h.mu.Lock()
	had := len(h.damage) > 0
	h.damage = nil
	h.changed()
	h.mu.Unlock()
	if had {
		h.cfg.Partition.Schedule(Repair, 0)
	}
}
