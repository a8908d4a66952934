package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/retried"
)

// What random clients do one after the other must be answered as Kafka answers it, except for the
// differences in allowed_sequences.go. CHRONIK_SEQUENCES names a directory with other sequences.
func TestSequencesAreAnsweredAsByKafka(t *testing.T) {
	long.Test(t)
	t.Parallel()
	dir := os.Getenv("CHRONIK_SEQUENCES")
	if dir == "" {
		dir = filepath.Join("testdata", "sequences")
	}
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	node := chroniks(t, 1, patience/4, func(cfg *config.Node) {
		// The node is a cluster of one with a Raft listener, not a standalone node.
		cfg.NodeID, cfg.RaftAddr = 1, fmt.Sprintf("127.0.0.1:%d", ports[0])
		cfg.Peers = config.Peers{{ID: cfg.NodeID, Addr: cfg.RaftAddr}}
		for name, value := range map[string]string{"group.min.session.timeout.ms": "100", "group.consumer.min.session.timeout.ms": "100",
			"group.consumer.min.heartbeat.interval.ms": "10", "min.insync.replicas": "1"} {
			cfg.Kafka[name] = value
		}
	})[0]
	var used sync.Map
	t.Cleanup(func() {
		for i, a := range allowedSequences {
			if _, ok := used.Load(i); !ok && a.reason != byChance && !t.Failed() && os.Getenv("CHRONIK_SEQUENCES") == "" {
				t.Errorf("an allowed difference no longer occurs, remove it: %s", a.reason)
			}
		}
	})
	for kind, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			all, err := loadSequences(filepath.Join(dir, k.name+".txt"))
			if err != nil {
				t.Fatal(err)
			}
			err = each(len(all), 16, func(i int) error {
				at, ours, err := all[i].differs(kind, node.KafkaAddr(), &used)
				if err != nil {
					return err
				}
				if at >= 0 {
					t.Errorf("%s %s, step %d, %s: Kafka %q, Chronik %q", k.name, all[i].name, at+1, all[i].steps[at].does, all[i].steps[at].answer, ours)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// differs plays a sequence, and returns the first step with another answer than the recorded one,
// or -1. On a busy machine a timeout can pass too early, so what differs is played again with
// longer ones. used gets the indexes of the differences that are allowed.
func (s *sequence) differs(kind int, addr string, used *sync.Map) (at int, ours string, err error) {
	for attempt, moment := range []time.Duration{150 * time.Millisecond, 600 * time.Millisecond, 2 * time.Second, 6 * time.Second} {
		if attempt == 1 {
			retried.Report(fmt.Sprintf("sequence %s %s at step %d", kinds[kind].name, s.name, at+1))
		}

		played, err := s.on(kind, addr, moment)
		if err != nil {
			return 0, "", err
		}
		last := len(played.steps) - 1
		if played.steps[last] == s.steps[last] && last == len(s.steps)-1 {
			return -1, "", nil
		}
		at, ours = last, played.steps[last].answer
		if i := slices.IndexFunc(allowedSequences, func(a sequenceAllowance) bool { return a.covers(kinds[kind].name, s.name, s.steps[at].answer, ours) }); i >= 0 {
			used.Store(i, true)
			return -1, "", nil
		}
	}
	return at, ours, nil
}
