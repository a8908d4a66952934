package streams

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// task is a subtopology with a partition number.
type task struct {
	sub       string
	partition int32
}

func (t task) compare(u task) int {
	return cmp.Or(cmp.Compare(t.sub, u.sub), cmp.Compare(t.partition, u.partition))
}

// role is what a member does with a task.
type role uint8

const (
	none    role = iota
	active       // processes the task's input
	standby      // follows its changelogs
	warmup       // follows its changelogs in order to take the task over
)

// roles has the order of the lists in requests and records.
var roles = [...]role{active, standby, warmup}

// tasks are the tasks of a member.
type tasks map[task]role

// ownedBy returns the tasks that a heartbeat lists, nil if they are unchanged. A task that is in
// several lists counts as active.
func ownedBy(hb *Heartbeat) tasks {
	if hb.ActiveTasks == nil {
		return nil
	}

	all := tasks{}
	for i, list := range [][]kmsg.TaskIDs{hb.ActiveTasks, hb.StandbyTasks, hb.WarmupTasks} {
		for _, ids := range list {
			for _, p := range ids.Partitions {
				t := task{ids.SubtopologyID, p}
				all[t] = cmp.Or(all[t], roles[i])
			}
		}
	}
	return all
}

// list returns the tasks with a role, sorted. The result is not nil.
func (ts tasks) list(r role) []kmsg.TaskIDs {
	by := map[string][]int32{}
	for t, has := range ts {
		if has == r {
			by[t.sub] = append(by[t.sub], t.partition)
		}
	}

	list := make([]kmsg.TaskIDs, 0, len(by))
	for _, sub := range sortedKeys(by) {
		slices.Sort(by[sub])
		list = append(list, kmsg.TaskIDs{SubtopologyID: sub, Partitions: by[sub]})
	}
	return list
}

// lists returns the tasks of each role.
func (ts tasks) lists() kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{ActiveTasks: ts.list(active), StandbyTasks: ts.list(standby), WarmupTasks: ts.list(warmup)}
}

// some reports whether f is true for a task.
func (ts tasks) some(f func(task, role) bool) bool {
	for t, r := range ts {
		if f(t, r) {
			return true
		}
	}
	return false
}
