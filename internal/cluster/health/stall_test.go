package health

import (
	"testing"
	"time"
)

func TestWhichPeersAreFasterThanAStalledDisk(t *testing.T) {
	with := func(stage Cause, delay time.Duration) *report {
		return cluster(1, recently(1, stage, delay)).reports[1]
	}
	for _, c := range []struct {
		name           string
		waited, paused time.Duration
		peer           lastReport
		faster         bool
	}{
		{"one slow write", 1900 * ms, 0, lastReport{report: with(Disk, ms)}, false},
		{"a hung disk", 2000 * ms, 0, lastReport{report: with(Disk, ms), age: reportInterval}, true},
		{"a hung disk under load", 2000 * ms, 0, lastReport{report: with(Disk, 400*ms)}, true},
		{"equal disks, and a write that waits for two syncs", 3000 * ms, 0, lastReport{report: with(Disk, 1500*ms)}, false},
		{"an idle peer has just noticed the same stall", 2000 * ms, 0, lastReport{report: with(Disk, 500*ms)}, false},
		{"all disks hang", time.Minute, 0, lastReport{report: with(Disk, 58*time.Second)}, false},
		{"a hung disk among slow ones", 7500 * ms, 0, lastReport{report: with(Disk, 1500*ms)}, true},
		{"the peer is starved", 3000 * ms, 0, lastReport{report: with(Processor, time.Second)}, false},
		{"its report is overdue", 3000 * ms, 0, lastReport{report: with(Disk, ms), age: 2000 * ms}, false},
		{"it has stopped reporting", 15 * time.Second, 0, lastReport{report: with(Disk, ms), age: time.Hour}, true},
		{"this process was paused", 9000 * ms, 8900 * ms, lastReport{report: with(Disk, ms)}, false},
		{"a slow disk without detection", 3000 * ms, 0, lastReport{}, false},
		{"a hung disk without detection", 3300 * ms, 0, lastReport{}, true},
	} {
		s := stall{waited: c.waited, paused: c.paused, peers: []lastReport{c.peer}}
		if got := len(s.fasterPeers()) > 0; got != c.faster {
			t.Errorf("%s: got %v, want %v", c.name, got, c.faster)
		}
	}
}

// All disks are slow for eight seconds, which node 1 measures up to two seconds before or after the others.
func TestNoNodeIsAnOutlierAsASharedSlowdownBeginsOrEnds(t *testing.T) {
	for skew := -2; skew <= 2; skew++ {
		var disks [3]window
		for second := range 20 {
			var changes []change
			for i, begin := range []int{3 + skew, 3, 3} {
				w := &disks[i]
				w.advance()
				if second >= begin && second < begin+8 {
					w.add(800 * ms)
				}
				changes = append(changes, disk(int32(i+1), w.latency(), 0), recently(int32(i+1), Disk, w.recent()))
			}
			if got := text(cluster(3, changes...).detect(func(int32) bool { return false })); got != "" {
				t.Errorf("skew %d, second %d: %s", skew, second, got)
			}
		}
	}
}
