package state

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestTerms(t *testing.T) {
	begin := func(l *leader) { l.BeginTerm(5, true) }
	end := func(term uint64) func(*leader) { return func(l *leader) { l.EndTerm(term) } }
	restore := func(l *leader) { l.Restore(Empty(), true) }
	importAll := func(l *leader) {
		l.ApplyImport(l.entry(nil), Batches{}, ImportStep{Last: true})
		l.EndImport(func(term uint64) { l.BeginTerm(term, true) })
	}

	type steps = []func(*leader)
	cases := []struct {
		name               string
		steps              steps
		leading, importing uint64
	}{
		{"a follower", nil, NotLeading, NotLeading},
		{"a leader", steps{begin}, 5, NotLeading},
		{"its term has ended", steps{begin, end(5)}, NotLeading, NotLeading},
		{"an earlier term ends late", steps{begin, end(4)}, 5, NotLeading},
		{"the term ends before it begins", steps{end(5), begin}, NotLeading, NotLeading},
		{"it may not serve", steps{func(l *leader) { l.BeginTerm(5, false) }}, NotLeading, NotLeading},
		{"it was closed", steps{(*leader).Close, begin}, NotLeading, NotLeading},
		{"a restore", steps{restore, begin}, NotLeading, 5},
		{"the term of a restore ends", steps{restore, begin, end(5)}, NotLeading, NotLeading},
		{"the restore ends", steps{restore, begin, importAll}, 5, NotLeading},
	}

	for _, c := range cases {
		l := newFollower(t)
		for _, step := range c.steps {
			step(l)
		}
		if l.Leading() != c.leading || l.Importing() != c.importing {
			t.Errorf("%s: it leads in %d and imports in %d", c.name, l.Leading(), l.Importing())
		}
	}
}

func TestOffsetsFollowTheAppliedEntries(t *testing.T) {
	l := newLeader(t)
	steps := []struct {
		name string
		do   func()
		want [4]int64 // the last abort, the last stable offset, the high watermark, and the end offset
	}{
		{"a batch in flight", func() { l.propose(plain(2)) }, [4]int64{0, 0, 0, 2}},
		{"it is applied", l.applyOldest, [4]int64{0, 2, 2, 2}},
		{"an open transaction", func() { l.write(transactional(1, 0, 1), plain(2)) }, [4]int64{0, 2, 5, 5}},
		{"its start is deleted", func() { l.ApplyLogStart(l.entry(nil), 4) }, [4]int64{0, 4, 5, 5}},
		{"it is aborted", func() { l.write(markerOf(1, 1, false)) }, [4]int64{6, 6, 6, 6}},
		{"another batch in flight", func() { l.propose(plain(2)) }, [4]int64{6, 6, 6, 8}},
		{"the term ends", func() { l.EndTerm(testTerm) }, [4]int64{6, 6, 6, 6}},
	}

	for _, step := range steps {
		step.do()
		o := l.Offsets()
		if got := [4]int64{o.LastAbort(), o.LastStable(), o.HighWatermark(), l.EndOffset()}; got != step.want {
			t.Fatalf("%s: %v, want %v", step.name, got, step.want)
		}
	}
}

// Each step adds a part to the state, and so raises the version of its encoding.
func TestEveryVersionRestoresItsState(t *testing.T) {
	l := newLeader(t)
	command := func(kind CommandKind, body []byte) []byte { return Command{Kind: kind}.Encode(testTerm, body...) }
	group := share.Op{Kind: share.Reset, Group: "workers"}
	list := objformat.List{Version: 1}

	steps := []struct {
		version byte
		do      func()
	}{
		{stateVersionPlain, func() { l.write(batchOf(1, 0, 2)) }},
		{stateVersionArchive, func() {
			l.NoteQuiet(0)
			l.NoteQuiet(0)
			l.Sweep(0)
			l.Expiry(l.clock.Now(), time.Hour)
		}},
		{stateVersion, func() { l.write(transactional(2, 0, 1)) }},
		{stateVersionShares, func() {
			must(t, l.ApplyShares(l.entry(command(CommandShare, group.Append(nil))), func(*share.Op) {}))
		}},
		{stateVersionTier, func() {
			must(t, l.ApplyList(l.entry(command(CommandList, ListBody(0, list.Append(nil))))))
		}},
		{stateVersionMirror, func() {
			must(t, l.ApplyMirror(l.entry(MirrorCommand(testTerm, MirrorState{Active: true}, false))))
		}},
	}

	for _, step := range steps {
		step.do()
		encoded := l.Snapshot(l.clock.Now(), math.MaxInt).Encode()
		if encoded[2] != step.version {
			t.Fatalf("version %d, want %d", encoded[2], step.version)
		}

		decoded, err := Decode(encoded)
		must(t, err)
		other := newFollower(t)
		other.Restore(decoded, false)
		if again := other.Snapshot(l.clock.Now(), math.MaxInt).Encode(); !bytes.Equal(again, encoded) {
			t.Errorf("version %d: %x comes back as %x", step.version, encoded, again)
		}
		if other.Offsets().LastStable() != l.Offsets().LastStable() || other.List().Version != l.List().Version {
			t.Errorf("version %d: the restored state is not published", step.version)
		}
	}
}

func TestACutPostponesTrims(t *testing.T) {
	respond := func(error) {}
	cases := []struct {
		name      string
		trim      CommandProposal
		proposed  bool
		postponed int
	}{
		{"of a client", CommandProposal{Respond: respond}, false, 1},
		{"of retention", CommandProposal{}, false, 0},
		{"on a full disk", CommandProposal{Respond: respond, Urgent: true}, true, 0},
	}

	for _, c := range cases {
		l := newLeader(t)
		l.propose(plain(2))
		l.BeginCut(7, testTerm, 1)
		l.applyOldest()
		l.write(plain(1))
		if hold, cut := l.Cut(); hold != 7 || cut.End != 2 || l.Settled() != 2 {
			t.Fatalf("hold %d has the cut %+v", hold, cut)
		}

		c.trim.Kind = CommandLogStart
		c.trim.Arg = ToHighWatermark
		proposed := l.propose(&c.trim).Data != nil
		if trims := l.EndCut(7); proposed != c.proposed || len(trims) != c.postponed {
			t.Errorf("a trim %s: proposed %v, and %d postponed", c.name, proposed, len(trims))
		}
	}
}

func TestTotalsCountTheProducersOfAnOpenMachine(t *testing.T) {
	l := newLeader(t)
	steps := []struct {
		name             string
		do               func()
		known, forgotten int64
	}{
		{"two producers", func() { l.write(batchOf(1, 0, 1), batchOf(2, 0, 1)) }, 2, 0},
		{"one has expired", func() { l.ApplyExpiry(l.entry(nil), 1) }, 1, 1},
		{"closed", l.Close, 0, 1},
	}

	for _, step := range steps {
		step.do()
		totals := l.cfg.Totals
		if totals.Known.Load() != step.known || totals.Forgotten.Load() != step.forgotten {
			t.Errorf("%s: %d known, %d forgotten", step.name, totals.Known.Load(), totals.Forgotten.Load())
		}
		if totals.Bytes.Used() != l.ProducerBytes() {
			t.Errorf("%s: %d bytes in total, %d here", step.name, totals.Bytes.Used(), l.ProducerBytes())
		}
	}
}
