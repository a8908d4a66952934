package timesync

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// machine runs node 1. Its time passes only when the test says so. Its peers have no confirmed time.
type machine struct {
	clock.System
	*Monitor
	t       *testing.T
	correct time.Time
	skew    time.Duration
	nodes   []int32
	peers   map[int32]time.Duration // the skew of each connected peer
	delay   time.Duration
	disk    *vfs.Mem
	log     strings.Builder
}

func newMachine(t *testing.T, nodes ...int32) *machine {
	m := &machine{t: t, correct: time.Now(), nodes: nodes, peers: map[int32]time.Duration{}, delay: time.Hour, disk: vfs.NewMem(1)}
	m.start()
	return m
}

func (m *machine) Now() time.Time { return clock.ShiftWall(m.correct, m.skew) }

func (m *machine) PeerVersion(node int32) uint32 {
	if _, ok := m.peers[node]; ok {
		return transport.ProtocolVersion
	}
	return 0
}

func (m *machine) Call(_ context.Context, node int32, _ uint16, _ []byte) ([]byte, error) {
	return report{time: m.correct.Add(m.peers[node])}.encode(), nil
}

func (m *machine) start() {
	m.Monitor = Open(Config{
		Node: 1, Machine: m, FS: m.disk, Dir: "/", Peers: m, Logger: slog.New(slog.NewTextHandler(&m.log, nil)),
		Nodes:     func() []int32 { return append([]int32{}, m.nodes...) },
		SoleVoter: func(context.Context) bool { return false },
		Delay:     func() time.Duration { return m.delay },
		OnWrong:   func(bool) {},
	})
	m.Registered()
	m.pass(0)
}

func (m *machine) stop() {
	ctx, cancel := context.WithCancel(m.t.Context())
	cancel()
	m.Run(ctx)
}

// pass lets time pass, and compares the clocks.
func (m *machine) pass(d time.Duration) {
	m.correct = m.correct.Add(d)
	m.compare(m.t.Context())
	m.logCondition()
}

func (m *machine) isReady() bool {
	select {
	case <-m.Ready():
		return true
	default:
		return false
	}
}

// want checks how far the node's times are ahead of the correct one.
func (m *machine) want(stamp, deadline, expiry time.Duration) {
	m.t.Helper()
	ahead := func(t time.Time) time.Duration { return t.Sub(m.correct.Round(0)).Round(time.Second) }
	c := m.Clock()
	got := [3]time.Duration{ahead(c.Now()), ahead(clock.Earliest(c)), ahead(clock.Expiry(c))}
	if want := [3]time.Duration{stamp, deadline, expiry}; got != want {
		m.t.Fatalf("timestamps, deadlines and expiry are ahead by %v, want %v", got, want)
	}
}

func TestASingleNodePostponesDeletionAfterALargeJump(t *testing.T) {
	m := newMachine(t, 1)
	m.skew = year
	m.want(year, 0, 0) // before any check
	m.pass(0)
	m.pass(59 * time.Minute)
	m.want(year, year, 0)
	if left := m.Status().Nodes[0].Postponed; left != time.Minute || m.Settled() || !strings.Contains(m.log.String(), "jump=8760h") {
		t.Errorf("deletion is postponed for %v, and the log has:\n%s", left, &m.log)
	}
	m.pass(time.Minute)
	m.want(year, year, year)
}

func TestWhatEndsAPostponement(t *testing.T) {
	for name, c := range map[string]struct {
		skew, delay, wait, wantExpiry time.Duration
	}{
		"the clock is set back":  {time.Hour, time.Hour, 0, time.Hour},
		"it is turned off":       {year, 0, 0, year},
		"not a longer delay":     {year, day, 2 * time.Hour, 0},
		"not the hour of a jump": {2 * year, time.Hour, time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, 1, 2)
			m.skew = year
			m.pass(0)
			m.skew, m.delay = c.skew, c.delay
			m.pass(c.wait)
			m.want(c.skew, c.skew, c.wantExpiry)
		})
	}
}

func TestOtherJumpsOfASingleNodeApplyAtOnce(t *testing.T) {
	for _, skew := range []time.Duration{23 * time.Hour, -year} {
		m := newMachine(t, 1)
		m.skew = skew
		m.pass(0)
		m.want(skew, skew, skew)
	}
}

// The node has followed its clock so far, and has not yet noticed the third node.
func TestAJumpRightAfterTheClusterHasGrownIsOutvoted(t *testing.T) {
	for _, skew := range []time.Duration{time.Hour, -time.Hour} {
		m := newMachine(t, 1, 2)
		m.nodes = append(m.nodes, 3)
		m.peers[2], m.peers[3] = 0, 0
		m.skew = skew
		m.want(max(skew, 0), min(skew, 0), min(skew, 0))
		m.pass(0)
		m.want(0, 0, 0)
	}
}

func TestANodeReadsTheFileOfRelease060(t *testing.T) {
	m := newMachine(t, 1)
	m.stop()
	saved := m.Now().UTC().Format(time.RFC3339Nano)
	content := `{"time":"` + saved + `","expiry_time":"` + saved + `","postponed_ms":0}`
	if err := vfs.WriteFileAtomic(m.disk, "/"+fileName, []byte(content)); err != nil {
		t.Fatal(err)
	}

	m.skew = year
	m.start()
	m.want(year, year, 0)
	if !m.saved.near(-year) || m.saved.near(0) {
		t.Errorf("the saved time is %+v, want a year ago", m.saved)
	}
}

func TestAPostponementSpansRestarts(t *testing.T) {
	m := newMachine(t, 1)
	for range 3 {
		m.stop()
		m.skew = year
		m.start()
		m.want(year, year, 0)
		m.pass(20 * time.Minute)
	}
	m.want(year, year, year)
}

func TestANodeStartsWithACorruptFile(t *testing.T) {
	for _, content := range []string{"", "{}", `{"time":`} {
		m := newMachine(t, 1)
		if err := vfs.WriteFileAtomic(m.disk, "/"+fileName, []byte(content)); err != nil {
			t.Fatal(err)
		}
		m.start()
		m.want(0, 0, 0)
		if !strings.Contains(m.log.String(), fileName) {
			t.Errorf("the log does not name a file with %q", content)
		}
	}
}

func TestANodeBootsWithAWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{year, -year} {
		m := newMachine(t, 1, 2, 3)
		m.skew = skew
		m.start()
		if m.pass(time.Hour); m.isReady() || clock.Expiry(m.Clock()).Unix() != 0 {
			t.Fatal("the node uses its clock before it has asked a peer")
		}
		m.peers[2] = 0
		if m.pass(0); m.isReady() {
			t.Fatal("the node does not wait for a third clock")
		}
		if m.pass(tieWait); !m.isReady() {
			t.Fatal("an absent minority blocks the node")
		}
		m.want(max(skew, 0), min(skew, 0), min(skew, 0))
		m.peers[3] = 0
		m.pass(0)
		m.want(0, 0, 0)
		if got := m.Status().Skew().Round(time.Second); got != skew {
			t.Errorf("the skew is %v, want %v", got, skew)
		}
	}
}

// A laptop with a whole cluster wakes up.
func TestAJumpCountsOnceAMajorityConfirmsIt(t *testing.T) {
	m := newMachine(t, 1, 2, 3)
	m.peers[2] = 0
	m.pass(0)
	m.skew = day
	m.pass(time.Minute)
	m.want(0, 0, 0)
	if clock.Latest(m.Clock()).Unix() != m.Now().Unix() {
		t.Error("a producer with the new time would be rejected")
	}
	m.peers[2] = day
	m.pass(0)
	m.want(day, day, day)
	if !strings.Contains(m.log.String(), "jump=24h") {
		t.Errorf("the log lacks the jump:\n%s", &m.log)
	}
}

func TestReportEncoding(t *testing.T) {
	want := report{time: time.UnixMilli(1234567), confirmed: true, skew: -year, postponed: time.Minute, earliest: 1234, latest: 7654321}
	if got, ok := decodeReport(want.encode()); !ok || got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for n := range len(want.encode()) {
		if _, ok := decodeReport(want.encode()[:n]); ok {
			t.Errorf("the first %d bytes were taken for a report", n)
		}
	}
}
