package share

import (
	"strconv"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestLimitNamesTheBoundThatStopsAQueue(t *testing.T) {
	long.TestOrRace(t)
	const end = 2_000_000
	lockAll := func(q *Queue, end int64) { q.Lock(&Acquisition{Member: "m", Most: end, Exact: true}, 0, end, 0, nil) }
	for _, c := range []struct {
		name string
		end  int64
		make func(q *Queue)
		want Limit
	}{
		{"nothing is fetched", end, func(*Queue) {}, NoLimit},
		{"all jobs wait for a retry", 1000, func(q *Queue) { drain(q, 1000, 0, everyTenth(Release)) }, NoLimit},
		{"all jobs are locked", 2000, func(q *Queue) { lockAll(q, 2000) }, NoLimit},
		{"all locks are in use", 2001, func(q *Queue) { lockAll(q, 2001) }, LockLimit},
		{"scattered retries", end, func(q *Queue) { drain(q, end, 0, everyTenth(Release)) }, RangeLimit},
		{"retries side by side, each with its own time", end, func(q *Queue) {
			for now := time.Duration(0); work(q, 1, end, now, func(int64) int8 { return Release }) > 0; now++ {
			}
		}, RangeLimit},
		{"dead letters are not written", end, func(q *Queue) { drain(q, end, 0, everyTenth(Reject)) }, DeadLetterLimit},
		{"other groups have locked much", end, func(q *Queue) {
			fill(q.state)
			lockAll(q, end)
		}, MemoryLimit},
		{"other groups have many retries", end, func(q *Queue) {
			for i := range 2 {
				drain(retrying(q.state, strconv.Itoa(i)), end, 0, everyTenth(Release))
			}
			drain(q, end, 0, everyTenth(Release))
		}, MemoryLimit},
	} {
		q := retrying(&State{}, "g")
		c.make(q)
		if got := q.Limit(c.end); got != c.want {
			t.Errorf("%s: limit %q, want %q", c.name, got, c.want)
		}
		if n := q.Ready(c.end, 1); c.want != NoLimit && n > 0 {
			t.Errorf("%s: the queue has not stopped", c.name)
		}
	}
}

// Beyond maxBytes each group gets only its ration, so the state stays below twice that, however
// many ranges one group may have. Checkpoints, snapshots and backups rely on it.
func TestRetriesOfManyGroupsStayWithinTheBoundOfAPartition(t *testing.T) {
	var s State
	var queues []*Queue
	for i := range 8 {
		q := retrying(&s, strconv.Itoa(i))
		drain(q, 2_000_000, 0, everyTenth(Release))
		queues = append(queues, q)
	}
	if bytes := int64(s.Bytes()) + *s.held; bytes > 2*maxBytes {
		t.Errorf("the state and the delays take %d bytes, and the bound is %d", bytes, 2*maxBytes)
	}
	for _, q := range queues {
		q.Close()
	}
	if *s.held != 0 {
		t.Errorf("closed queues hold %d bytes", *s.held)
	}
}

// Whether a replica creates a group depends on State.Bytes, so all releases must count alike.
func TestStateCountsItsBytesAsEarlierReleasesDo(t *testing.T) {
	var s State
	drain(retrying(&s, "g"), 1000, 0, everyTenth(Reject))
	if want := 160 + len("g") + 200*24; s.Bytes() != want || maxBytes != 16<<20 {
		t.Errorf("%d bytes of at most %d, want %d of 16 MiB", s.Bytes(), maxBytes, want)
	}
}

func TestRetriesInManyPartitionsStayWithinTheBudgetOfTheNode(t *testing.T) {
	const end = 200_000
	node := &Budget{RetryBytes: 2 << 20}
	open := func() *Queue {
		q := retrying(&State{}, "g")
		q.Budget = node
		return q
	}

	var failing []*Queue
	for range 10 {
		q := open()
		drain(q, end, 0, everyTenth(Release))
		failing = append(failing, q)
	}
	if used := node.retries.Load(); used > 2*node.RetryBytes || failing[9].Limit(end) != MemoryLimit {
		t.Errorf("retries take %d bytes, and the last queue is at the limit %q", used, failing[9].Limit(end))
	}

	healthy := open()
	drain(healthy, end, 0, everyTenth(Accept))
	if healthy.group.start != end {
		t.Errorf("a group without retries has stopped at %d", healthy.group.start)
	}

	for _, q := range failing {
		q.Close()
	}
	if used := node.retries.Load(); used != 0 {
		t.Errorf("closed queues hold %d bytes", used)
	}
}
