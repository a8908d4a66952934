package health

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

type change = func(*survey)

// cluster returns the survey of so many healthy and idle nodes, with changes.
func cluster(nodes int32, changes ...change) *survey {
	s := &survey{reports: map[int32]*report{}, threshold: 100 * ms}
	for id := int32(1); id <= nodes; id++ {
		s.nodes = append(s.nodes, id)
		r := &report{processor: load{delay: ms}, disk: load{delay: 5 * ms}}
		for peer := int32(1); peer <= nodes; peer++ {
			if peer != id {
				r.links = append(r.links, link{peer: peer, up: true, steady: true, load: load{delay: ms}})
			}
		}
		s.reports[id] = r
	}
	for _, c := range changes {
		c(s)
	}
	return s
}

func disk(node int32, delay time.Duration, work uint64) change {
	return func(s *survey) { s.reports[node].disk = load{delay, work} }
}

func processor(node int32, delay time.Duration, work uint64) change {
	return func(s *survey) { s.reports[node].processor = load{delay, work} }
}

func clients(node int32, work uint64) change {
	return func(s *survey) { s.reports[node].clientBytes = work }
}

func recently(node int32, stage Cause, delay time.Duration) change {
	return func(s *survey) {
		s.reports[node].recent = [stages]time.Duration{}
		s.reports[node].recent[stage] = delay
	}
}

// links edits both views of the link between a and b, or of all links of a if b is 0.
func links(a, b int32, edit func(*link)) change {
	return func(s *survey) {
		for id, r := range s.reports {
			for i := range r.links {
				if l := &r.links[i]; id == a && (b == 0 || l.peer == b) || l.peer == a && (b == 0 || id == b) {
					edit(l)
				}
			}
		}
	}
}

func network(a, b int32, delay time.Duration, work uint64) change {
	return links(a, b, func(l *link) { l.load = load{delay, work} })
}
func cut(a, b int32) change     { return links(a, b, func(l *link) { l.up = false }) }
func young(a, b int32) change   { return links(a, b, func(l *link) { l.steady = false }) }
func unheard(node int32) change { return func(s *survey) { delete(s.reports, node) } }

func text(findings []Finding) string {
	var all []string
	for _, f := range findings {
		if f.Cause == BrokenLink {
			all = append(all, fmt.Sprintf("%d link to %d", f.Node, f.Peer))
		} else {
			all = append(all, fmt.Sprintf("%d %v %v/%v", f.Node, f.Cause, f.Delay, f.Others))
		}
	}
	return strings.Join(all, ", ")
}

func TestWhichNodesAreAtFault(t *testing.T) {
	const heavy = 50 << 20
	for _, c := range []struct {
		name  string
		given *survey
		want  string
	}{
		{"all is well", cluster(3), ""},
		{"a slow disk", cluster(3, disk(1, 400*ms, 0), disk(2, 9*ms, 0)), "1 disk 400ms/9ms"},
		{"below the threshold", cluster(3, disk(1, 99*ms, 0)), ""},
		{"less than four times the others", cluster(3, disk(1, 150*ms, 0), disk(2, 40*ms, 0)), ""},
		{"all are overloaded, and one has the longest queue", cluster(3, disk(1, 1056*ms, heavy), disk(2, 217*ms, heavy), disk(3, 150*ms, heavy)), ""},
		{"one hangs meanwhile", cluster(3, disk(1, 4*time.Second, 0), disk(2, 217*ms, heavy), disk(3, 150*ms, heavy)), "1 disk 4s/217ms"},
		{"the others are as slow elsewhere", cluster(3, disk(1, 400*ms, 0), processor(2, 300*ms, 0)), ""},
		{"the others' links have just slowed down too", cluster(3, network(1, 0, 400*ms, 0), recently(2, Network, 300*ms)), ""},
		{"another disk had a shorter delay", cluster(3, disk(1, 400*ms, 0), recently(2, Disk, 200*ms)), "1 disk 400ms/5ms"},
		{"two of three", cluster(3, disk(1, 400*ms, 0), disk(2, 400*ms, 0)), ""},
		{"two of four", cluster(4, disk(1, 400*ms, 0), disk(2, 400*ms, 0)), ""},
		{"two of five", cluster(5, disk(1, 400*ms, 0), network(2, 0, 200*ms, 0)), "1 disk 400ms/5ms, 2 network 200ms/1ms"},
		{"another node is down", cluster(3, disk(1, 400*ms, 0), cut(3, 0), unheard(3)), ""},
		{"the others have just started", cluster(3, processor(1, 200*ms, 0), young(2, 0), young(3, 0)), ""},
		{"one other has just started", cluster(3, disk(1, 400*ms, 0), young(3, 0)), ""},
		{"a majority has samples without it", cluster(5, disk(1, 400*ms, 0), young(3, 0)), "1 disk 400ms/5ms"},
		{"the slow node has just started", cluster(3, disk(1, 400*ms, 0), young(1, 0)), "1 disk 400ms/5ms"},
		{"the only fast link has no samples", cluster(3, network(1, 0, 400*ms, 0), young(2, 3)), ""},
		{"starved, which slows all stages", cluster(3, processor(1, 400*ms, 0), disk(1, 900*ms, 0), network(1, 0, 450*ms, 0)), "1 processor 400ms/1ms"},
		{"a hot partition's disk", cluster(3, disk(1, 400*ms, heavy)), ""},
		{"a hot partition's processor", cluster(3, processor(1, 400*ms, 2_000_000)), ""},
		{"a hot partition's network", cluster(3, network(1, 0, 3*time.Second, heavy)), ""},
		{"another node does as much without delay", cluster(3, disk(1, 400*ms, heavy), disk(2, 20*ms, heavy)), "1 disk 400ms/20ms"},
		{"its peers forward their clients' load to it", cluster(3, network(1, 0, 400*ms, heavy), clients(2, 2*heavy)), ""},
		{"it catches up under load", cluster(3, network(1, 0, 400*ms, 2*heavy), network(2, 3, ms, heavy)), ""},
		{"another link carries as much", cluster(3, network(1, 0, 400*ms, heavy), network(2, 3, ms, heavy)), "1 network 400ms/1ms"},
		{"one slow link", cluster(3, network(1, 2, 400*ms, 0)), ""},
		{"one jammed link", cluster(3, network(1, 2, 3*time.Second, 0)), "2 link to 1"},
		{"a broken link, seen by a third", cluster(3, cut(1, 2)), "2 link to 1"},
		{"seen by its lower end", cluster(3, cut(1, 2), unheard(2)), "2 link to 1"},
		{"a link that has just broken", cluster(3, cut(1, 2), young(1, 2)), ""},
		{"a node that has just started", cluster(3, cut(1, 2), young(2, 3)), ""},
		{"the node with more broken links", cluster(5, cut(1, 2), cut(1, 3)), "1 link to 2"},
		{"a slow node's broken link", cluster(3, cut(1, 2), disk(1, 400*ms, 0)), "1 disk 400ms/5ms"},
	} {
		if got := text(c.given.detect(func(int32) bool { return false })); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
	if got := text(cluster(3, cut(1, 2)).detect(func(id int32) bool { return id == 1 })); got != "1 link to 2" {
		t.Errorf("the blame for a link has left the node that is sick already: %q", got)
	}
}

func TestAMajorityOfOthersMakesANodeSick(t *testing.T) {
	accuse := func(node int32, by ...int32) change {
		return func(s *survey) {
			for _, id := range by {
				s.reports[id].suspected = append(s.reports[id].suspected, Finding{Node: node})
			}
		}
	}
	countedBy3 := func(s *survey) { s.reports[3].degraded = []Finding{{Node: 1}} }
	for _, c := range []struct {
		name  string
		given *survey
		want  string // counted here, and degraded
	}{
		{"two of three", cluster(3, accuse(1, 2, 3)), "[1] [1]"},
		{"one, and the node itself", cluster(3, accuse(1, 1, 2)), "[] []"},
		{"an accuser has stopped", cluster(3, accuse(1, 2, 3), unheard(3)), "[] []"},
		{"the node has stopped", cluster(3, accuse(1, 2, 3), cut(1, 0), unheard(1)), "[] []"},
		{"a peer's count is believed, and not passed on", cluster(3, countedBy3), "[] [1]"},
		{"never more than a minority", cluster(5, accuse(1, 2, 3, 4), accuse(2, 1, 3, 5), accuse(3, 1, 4, 5)), "[1 2] [1 2]"},
	} {
		counted, degraded := c.given.tally()
		if got := fmt.Sprint(ids(counted), ids(degraded)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func ids(findings []Finding) []int32 { return (&Status{Degraded: findings}).DegradedNodes() }

func TestAReportIsReadWholeOrNotAtAll(t *testing.T) {
	r := cluster(3, cut(1, 2), disk(1, time.Second, 77)).reports[1]
	r.suspected = []Finding{{Node: 2, Cause: BrokenLink, Peer: 1, Probation: time.Minute}}
	r.degraded = []Finding{{Node: 0, Cause: Disk, Delay: time.Second, Others: ms}}
	r.recent = [stages]time.Duration{ms, time.Second, 2 * ms}
	complete := r.encode()
	r.members = fingerprint([]int32{1, 2, 3})
	short := r.encode()
	r.catchUpPeers = []int32{2, 3}
	body := r.encode()
	if got, err := decodeReport(append(body, "a later release's field"...)); err != nil || !reflect.DeepEqual(got, r) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for n := range body {
		if _, err := decodeReport(body[:n]); err == nil && n != len(complete) && n != len(short) {
			t.Errorf("the first %d bytes were taken for a report", n)
		}
	}
}
