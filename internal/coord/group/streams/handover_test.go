package streams

import (
	"fmt"
	"testing"
	"time"
)

func TestALateHeartbeatReleasesNoTask(t *testing.T) {
	w := newWorld(t, 1)
	w.env.InitialDelay, w.env.Warmups = time.Second, 0
	a := w.add("a")
	w.beat(a)
	a.sent = nil
	late := w.request(a) // It lists no tasks, and the client repeats it on another connection.
	w.env.Now += time.Second
	w.rest()
	b := w.add("b")
	w.beat(b)
	_, _ = w.send(late) // Nobody reads the answer.
	w.beat(b)
	w.want("active copies of two tasks", count("", active, a, b), 2)
}

func TestMissingTopicsGetTheConfigsOfARunningMember(t *testing.T) {
	w := newWorld(t, 1)
	w.setTopics(map[string]int32{"in": 1, "re": 1})
	w.topology.Subtopologies[1].StateChangelogTopics[0].ReplicationFactor = 3 // too many for the cluster
	old := w.add("a1")
	w.beat(old)
	w.topology = counting()
	w.topology.Subtopologies[1].StateChangelogTopics[0].ReplicationFactor = 1
	restarted := w.add("a2")
	w.beat(restarted)
	w.leave(old, -1) // or its session ends
	w.want("the replication factor", w.beat(restarted).Create[0].ReplicationFactor, 1)
}

func TestATaskDoesNotMoveToAMemberThatIsAway(t *testing.T) {
	w := newWorld(t, 1)
	w.topology = &Topology{Subtopologies: []Subtopology{{SubtopologyID: "0", SourceTopics: []string{"in"}, StateChangelogTopics: infos("log")}}}
	w.env.Standbys = 2
	a, b, c := w.add("a"), w.add("b"), w.add("c")
	b.instance = &b.id
	w.rest()
	w.leave(b, away)
	w.leave(a, -1)
	w.threads = []*thread{c}
	w.rest()
	w.want("active tasks of the running standby", count("", active, c), 1)
}

// A member that waits for a task gets it without a new epoch.
func TestALateHeartbeatOfTheSameEpochReleasesNoTask(t *testing.T) {
	w := newWorld(t, 3)
	w.env.Warmups = 0
	a := w.add("a")
	w.rest()
	b := w.add("b")
	w.beat(b)
	b.sent = nil
	late := w.request(b)
	w.rest()
	c := w.add("c")
	w.beat(c)
	_, _ = w.send(late) // Nobody reads the answer.
	w.beat(c)
	w.want("active copies of six tasks", count("", active, a, b, c), 6)
}

func TestALateJoinReleasesNoTask(t *testing.T) {
	w := newWorld(t, 1)
	w.env.Warmups = 0
	a := w.add("a")
	late := w.request(a)
	w.rest()
	b := w.add("b")
	w.beat(b)
	_, _ = w.send(late)
	w.beat(b)
	w.want("active copies of two tasks", count("", active, a, b), 2)
}

func TestALostAnswerInARollingRestartFencesNobody(t *testing.T) {
	w := newWorld(t, 2)
	w.env.Warmups = 0
	a, b := w.add("a"), w.add("b")
	w.rest()
	w.leave(b, -1)
	_, _ = w.send(w.request(a)) // The answer with the tasks of b is lost.
	w.threads = []*thread{a}
	w.beat(w.add("b2"))
	a.sent = nil
	w.rest()
	w.want("active tasks", []int{count("", active, a), count("", active, w.threads[1])}, []int{2, 2})
}

func TestAMemberThatWaitsForATaskAsksOften(t *testing.T) {
	for members, millis := range map[int32]int{2: 100, 20: 200, 60: 500} {
		w := newWorld(t, members)
		w.env.Warmups = 0
		var last Answer
		for i := range members { // The first gets all tasks, and does not give them up.
			last = w.beat(w.add(fmt.Sprint("a", i)))
		}
		w.want(fmt.Sprintf("the interval among %d members", members), last.HeartbeatIntervalMillis, millis)
	}
}
