package powercut

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/oracle"
)

var (
	rounds = flag.Int("powercut.rounds", 0, "the rounds of power cuts in each cluster; 0 skips the tests")
	seed   = testenv.Seed(1)
)

func onEachFileSystem(t *testing.T, test func(t *testing.T, fileSystem string)) {
	if *rounds <= 0 {
		t.Skip("make suite NAME=powercuts-real runs this")
	}
	for _, fileSystem := range []string{"ext4", "xfs"} {
		t.Run(fileSystem, func(t *testing.T) { test(t, fileSystem) })
	}
}

// TestPowerCutsLoseCachedWrites is the control. It has no other clients, because their synced writes
// would sync the cached ones too.
func TestPowerCutsLoseCachedWrites(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, fileSystem string) {
		c := startCluster(t, fileSystem, 1)
		for attempt := range 10 { // A cut right after a sync loses nothing.
			records := smallRecords
			records.Topic = fmt.Sprint("cached-", attempt)
			s := c.startStream(oracle.NewLedger(), records, "-c", "write.caching=true")
			s.await(1000)
			c.cutPower(true, c.Nodes...)
			s.abandon()
			c.within(c.Start)
			_, err := s.verify()
			if err != nil && strings.Contains(err.Error(), "is lost") {
				t.Logf("power cut %d has lost records, as it should: %.200v", c.cuts, err)
				return
			}
			c.must(err)
		}
		t.Fatalf("%d power cuts have lost no cached write, so they would not reveal a missing sync either", c.cuts)
	})
}

func TestPowerCutsLoseNothingAcknowledged(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, fileSystem string) {
		t.Run("one node", func(t *testing.T) { runRounds(startCluster(t, fileSystem, 1)) })
		t.Run("three nodes", func(t *testing.T) { runRounds(startCluster(t, fileSystem, 3)) })
	})
}

// round is one outage of a cluster.
type round struct {
	*cluster
	rng    *rand.Rand
	pace   *stream // Its acknowledgements time the cuts.
	freeze bool
}

// outages take turns. Each ends with all nodes down.
var outages = []struct {
	name string
	run  func(round)
}{
	{"all nodes", func(r round) {
		r.cutPower(r.freeze, r.Nodes...)
	}},
	{"all nodes, and again during their start", func(r round) {
		r.cutPower(r.freeze, r.Nodes...)
		for _, n := range r.Nodes {
			r.must(n.Start())
		}
		time.Sleep(time.Duration(r.rng.IntN(900)) * time.Millisecond) // This draws the moment of the cut.
		r.cutPower(r.freeze, r.Nodes...)
	}},
	{"all nodes, soon after kill -9", func(r round) {
		r.Stop()
		r.within(r.Start) // The nodes recover from data that only the page cache has.
		r.pace.await(1 + r.rng.IntN(100))
		r.cutPower(r.freeze, r.Nodes...)
	}},
	{"one node, and all while it catches up", func(r round) {
		n := r.Nodes[r.rng.IntN(len(r.Nodes))]
		r.cutPower(r.freeze, n)
		r.must(n.Start())
		r.pace.await(1 + r.rng.IntN(500))
		r.cutPower(r.freeze, r.Nodes...)
	}},
}

func runRounds(c *cluster) {
	rng := rand.New(rand.NewPCG(seed, uint64(len(c.Nodes))))
	l := c.startLoad()
	l.awaitProgress()
	for i := range *rounds {
		outage := outages[i%len(outages)]
		freeze := rng.IntN(3) > 0 || !syncFailsInShutdown(c.fileSystem)
		r := round{cluster: c, rng: rng, pace: l.stream, freeze: freeze}
		large := i%3 != 2
		c.t.Logf("seed %d, round %d: %s (frozen: %v, large records: %v)", seed, i+1, outage.name, r.freeze, large)
		if large {
			r.runWithLargeRecords(outage.run)
		} else {
			r.run(outage.run)
		}
		l.awaitProgress()
	}
	l.check()
	c.t.Logf("%d power cuts; %d disks had extents", c.cuts, c.withExtents)
	if c.withExtents == 0 {
		c.t.Error("no power cut has hit an extent, because the load was too low")
	}
}

func (r round) run(outage func(round)) {
	r.pace.await(300 + r.rng.IntN(500))
	outage(r)
	r.within(r.Start)
}

// runWithLargeRecords adds a partition that is busy enough to be written to extents. Its topic is
// deleted afterwards, so the next round can create it only if the deletion has survived.
func (r round) runWithLargeRecords(outage func(round)) {
	ledger := oracle.NewLedger()
	ledger.Repeat = 150 // A record has 90 KB on average.
	r.pace = r.startStream(ledger, oracle.Load{Topic: "large", Partitions: 1, Rate: 200}, "-c", "segment.bytes=16MiB")
	r.run(outage)
	_, err := r.pace.verify()
	r.must(err)
	r.chronik("topic", "delete", "large", "--execute")
}
