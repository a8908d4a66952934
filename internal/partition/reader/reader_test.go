package reader

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openStore returns a store with an empty log in memory.
func openStore(t *testing.T) *store.Store {
	fs := vfs.NewMem(1)
	env := segment.Env{
		Files: segment.NewFiles(fs, 16), Clock: clock.NewSim(time.UnixMilli(1)), Logger: slog.New(slog.DiscardHandler),
		NewID: func() uint64 { return 1 }, Changed: func() {},
	}
	files := store.New(store.Config{FS: fs, Env: env, Dir: "/t/0.1"})

	g, err := files.OpenLog(files.Empty(0, 0), segment.Config{})
	must(t, err)
	files.Use(g)
	t.Cleanup(func() { files.Close(func() {}) })
	return files
}

const leaderTerm = 5

// member is a role.Replica that knows a leader.
type member struct{ role.Replica }

func (member) Status() multiraft.Status { return multiraft.Status{Term: leaderTerm, Leader: 1} }

// newReader returns the reader of a follower. Its log has one record in each of these leader epochs: 1, 1, 3, 3, 3. The
// first one is deleted, and the last one is not applied yet.
func newReader(t *testing.T) *Reader {
	machine := state.New(state.Config{Totals: &state.Totals{}, Applied: func(integrity.Point) {}})
	r := New(Config{
		Machine: machine, Role: role.New(1, machine, nil), Store: openStore(t),
		Health: integrity.NewHealth(&integrity.Config{}), Cleaned: &integrity.Cleaned{},
	})
	r.role.Register(member{})

	var headers []record.Header
	for offset, epoch := range []int32{1, 1, 3, 3, 3} {
		b, err := record.NewBuilder().Add(int64(100+offset), nil, []byte("value")).Build()
		must(t, err)
		record.SetOffset(b, int64(offset), epoch)
		must(t, r.store.With(func(l *segment.Log) error { return l.Append(b, extent.Location{}, false) }))

		h, err := record.ParseHeader(b)
		must(t, err)
		headers = append(headers, h)
	}
	machine.Apply(&raftpb.Entry{}, state.Batches{Headers: headers[:4]})
	machine.Offsets().SetLogStart(1)
	return r
}

func TestCheckOffset(t *testing.T) {
	cases := []struct {
		name      string
		leads     bool
		offset    int64
		lastEpoch int32
		diverging EpochEnd
		err       error
	}{
		{name: "within the log", offset: 2, lastEpoch: noEpoch},
		{name: "at the high watermark", offset: 4, lastEpoch: 3},
		{name: "below the log start", offset: 0, lastEpoch: noEpoch, err: state.ErrOffsetOutOfRange},
		{name: "ahead of a follower", offset: 5, lastEpoch: noEpoch, err: ErrOffsetNotAvailable},
		{name: "ahead of the leader", leads: true, offset: 5, lastEpoch: noEpoch, err: state.ErrOffsetOutOfRange},
		{name: "beyond the end of its epoch", offset: 3, lastEpoch: 1, diverging: EpochEnd{1, 2}},
		{name: "in an epoch without records", offset: 2, lastEpoch: 2, diverging: EpochEnd{1, 2}},
		{name: "in the leader's epoch", offset: 4, lastEpoch: leaderTerm},
		{name: "in a later epoch", offset: 4, lastEpoch: leaderTerm + 1, err: role.ErrUnknownLeaderEpoch},
	}

	for _, c := range cases {
		r := newReader(t)
		if c.leads {
			r.machine.BeginTerm(leaderTerm, true)
		}

		var got EpochEnd
		req := Request{Offset: c.offset, LastFetchedEpoch: c.lastEpoch}
		diverging, err := r.CheckOffset(&req, r.machine.Leading(), 1, 4)
		if diverging != nil {
			got = *diverging
		}
		if got != c.diverging || !errors.Is(err, c.err) {
			t.Errorf("%s: %+v and %v, want %+v and %v", c.name, got, err, c.diverging, c.err)
		}
	}
}

func TestReadAndMeasureStopAtTheEnd(t *testing.T) {
	cases := []struct {
		name     string
		maxBytes int
		batches  int
		more     bool
	}{
		{"all applied batches", 1 << 20, 3, false},
		{"a first batch above the limit", 1, 1, true},
	}

	for _, c := range cases {
		r := newReader(t)
		req := Request{Offset: 1, MaxBytes: c.maxBytes, Measure: &segment.Position{}}
		var read, measured Result
		must(t, r.Read(&req, 4, &read))
		must(t, r.Measure(&req, 4, &measured))

		batches := 0
		must(t, record.Each(read.Records, func(record.Header, []byte) error {
			batches++
			return nil
		}))
		if batches != c.batches || read.More != c.more {
			t.Errorf("%s: %d batches, more: %v", c.name, batches, read.More)
		}
		if measured.Available != min(len(read.Records), c.maxBytes) || measured.More != c.more {
			t.Errorf("%s: %d bytes measured, more: %v", c.name, measured.Available, measured.More)
		}
	}
}

func TestFindTimeSeesAppliedRecordsOnly(t *testing.T) {
	for timestamp, want := range map[int64]int64{102: 2, 104: noOffset, TimestampMax: 3} {
		offset, _, _, err := newReader(t).FindTime(timestamp, false)
		if offset != want || err != nil {
			t.Errorf("timestamp %d: offset %d and %v, want %d", timestamp, offset, err, want)
		}
	}
}
