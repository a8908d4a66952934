//go:build unix

package table_test

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/table"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
	"github.com/chronik-go/chronik/internal/table/source"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// watcher is an observer that passes on only the progress of reading.
type watcher func(table.Progress)

func (watcher) Note(string)                     {}
func (watcher) Committed(int64, table.Progress) {}
func (w watcher) Reading(p table.Progress)      { w(p) }

func (w *world) config(cl *kgo.Client) table.Config {
	// The scenarios share a cluster, and each has its own catalog.
	ownGroup := map[string]string{table.GroupPrefixProperty: w.Name() + "-"}
	return table.Config{
		Setup:    table.Setup{Properties: ownGroup},
		Topic:    source.Topic{Cluster: &client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}, Name: "orders"},
		Catalog:  w.lake.Catalog(),
		Table:    iceberg.Name{Namespace: []string{"shop"}, Table: "orders"},
		Every:    time.Hour,
		UntilEnd: true,
		Observer: watcher(func(table.Progress) {}),
	}
}

// scenario is a fault at one request of a writer, and what else happens.
type scenario struct {
	request int
	fault   icebergtest.Fault
	crash   bool   // the writer never sends another request, and a new one starts
	rival   string // what another program does
	after   bool   // the rival acts after the request, and not before it
}

func scenarios(request int) (all []scenario) {
	for _, fault := range []icebergtest.Fault{icebergtest.None, icebergtest.FailBefore, icebergtest.FailAfter, icebergtest.DropAfter, icebergtest.Delay} {
		for _, crash := range []bool{false, true} {
			all = append(all, scenario{request: request, fault: fault, crash: crash})
			for _, rival := range []string{"writer", "maintenance", "rollback"} {
				all = append(all, scenario{request, fault, crash, rival, false}, scenario{request, fault, crash, rival, true})
			}
		}
	}
	return all
}

// interfere lets a rival act. It returns the snapshot that it has rolled back, or 0.
func (w *world) interfere(cl *kgo.Client, rival string) int64 {
	switch t := w.lake.Table(name); {
	case rival == "writer": // It commits all records at once, so its files differ from the first writer's.
		if _, err := table.Write(w.Context(), w.Context(), w.config(cl)); err != nil {
			w.Errorf("the second writer: %v", err)
		}
	case t == nil || t.Current() == nil:
	case rival == "maintenance":
		w.lake.Maintain(name)
	case rival == "rollback" && t.Current().ParentID != nil:
		w.lake.Rollback(name, *t.Current().ParentID)
		return t.Current().ID
	}
	return 0
}

// play runs a writer that commits each record by itself, and returns the number of its requests.
func (w *world) play(cl *kgo.Client, s scenario) (requests int) {
	ctx, crash := context.WithTimeout(w.Context(), bound)
	defer crash()
	var count, undone atomic.Int64
	var rivalActs atomic.Bool
	rival := sync.OnceFunc(func() {
		rivalActs.Store(true)
		defer rivalActs.Store(false)
		undone.Store(w.interfere(cl, s.rival))
	})
	w.lake.Intercept(func(r icebergtest.Request) icebergtest.Fault {
		if rivalActs.Load() {
			return icebergtest.None
		}
		n := int(count.Add(1))
		if n > s.request || n == s.request && !s.after {
			rival()
		}
		switch {
		case n == s.request:
			return s.fault
		case n == s.request+1 && s.crash:
			crash()
			return icebergtest.FailBefore
		case r.Kind == icebergtest.Commit:
			w.lake.Release() // A delayed request takes effect at the worst time: after the table was loaded again.
		}
		return icebergtest.None
	})
	cfg := w.config(cl)
	cfg.MaxRows = 1
	_, err := table.Write(ctx, ctx, cfg)
	if err != nil && s.crash {
		_, err = table.Write(w.Context(), w.Context(), w.config(cl))
	}
	check(w, err)
	w.lake.Release()
	check(w, w.compare())
	for _, snapshot := range w.lake.Table(name).Ancestors() {
		if snapshot.ID == undone.Load() {
			w.Error("a commit has brought back the snapshot that was rolled back")
		}
	}
	return int(count.Load())
}

// enumerate plays those scenarios for all requests of a writer that choose accepts.
func enumerate(t *testing.T, choose func(scenario) bool) {
	w := newWorld(t)
	w.produce(2, 0)
	w.begin(1, 0, 1)(kgo.TryAbort)
	w.begin(1, 1)(kgo.TryCommit)
	cl := w.client()
	requests := w.play(cl, scenario{})
	if commits := len(w.lake.Table(name).Snapshots); commits < 3 {
		t.Fatalf("the writer has made only %d commits", commits)
	}
	for request := 1; request <= requests; request++ {
		for _, s := range scenarios(request) {
			if choose(s) {
				t.Run(fmt.Sprintf("%+v", s), func(t *testing.T) {
					t.Parallel()
					fresh := &world{T: t, lake: icebergtest.New(t), want: w.want}
					fresh.play(cl, s)
				})
			}
		}
	}
}

func TestACrashAfterAnyRequestLeavesOneRowPerRecord(t *testing.T) {
	enumerate(t, func(s scenario) bool { return s.fault == icebergtest.None && s.crash && s.rival == "" })
}

func TestASecondWriterOrARollbackBeforeAnyRequestLeavesOneRowPerRecord(t *testing.T) {
	long.Test(t)
	enumerate(t, func(s scenario) bool {
		return s.fault == icebergtest.None && !s.crash && (s.rival == "writer" || s.rival == "rollback") && !s.after
	})
}

// It plays a fixed sample of the scenarios, and all with CHRONIK_TABLE_FAULTS=all.
func TestFaultsAtAllRequestsLeaveOneRowPerRecord(t *testing.T) {
	long.Test(t)
	n := 0
	enumerate(t, func(scenario) bool {
		n++
		return n%11 == 0 || os.Getenv("CHRONIK_TABLE_FAULTS") == "all"
	})
}

func TestAStoppedWriterCommitsWhatItHasRead(t *testing.T) {
	w := newWorld(t)
	w.produce(1, 0)
	w.catchUp("")
	w.produce(3, 0, 1)
	reading, stop := context.WithTimeout(t.Context(), bound)
	defer stop()
	cfg := w.config(w.client())
	cfg.UntilEnd = false
	cfg.Observer = watcher(func(p table.Progress) {
		if p.Pending == 6 {
			stop()
		}
	})
	_, err := table.Write(reading, t.Context(), cfg)
	check(t, err)
	check(t, w.compare())
}

func TestRowsInMemoryAreCommittedBeforeAGapIsReported(t *testing.T) {
	w := newWorld(t)
	w.produce(1, 0)
	w.catchUp("")
	w.produce(2, 0)
	overtake := sync.OnceFunc(func() {
		w.send(w.client(), 2, 0)
		w.trim(5)
	})
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	cfg := w.config(w.client())
	cfg.UntilEnd = false
	cfg.Observer = watcher(func(table.Progress) { overtake() })
	check(t, cfg.ContinueAt.Set("table")) // It does not apply to later gaps.
	_, err := table.Write(ctx, ctx, cfg)
	if gap, ok := err.(*source.GapError); !ok || gap.Gaps[0] != (source.Gap{Cause: source.Deleted, From: 3, To: 5}) {
		t.Fatalf("got %v, want a gap from 3 to 5", err)
	}
	check(t, w.compare())
}
