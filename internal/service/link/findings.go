package link

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// outcome is what a command, or one pass of a task, has found. Problems need an operator. Notes name what is left out,
// or what is waited for.
type outcome struct {
	problems, notes []string
	obstacles       []adminapi.Obstacle
}

// problem adds an error, unless it is nil.
func (o *outcome) problem(about string, err error) {
	if err != nil {
		o.problems = append(o.problems, about+": "+err.Error())
	}
}

func (o *outcome) note(format string, args ...any) {
	o.notes = append(o.notes, fmt.Sprintf(format, args...))
}

// obstacle notes what the promotion of a topic waits for.
func (o *outcome) obstacle(topic string, why error) {
	o.note("the promotion of %s waits: %v", topic, why)
	o.obstacles = append(o.obstacles, adminapi.Obstacle{Topic: topic, Note: o.notes[len(o.notes)-1]})
}

// shorten truncates a list for display.
func shorten(lines []string) []string {
	const most = 20
	if len(lines) <= most {
		return lines
	}
	return append(lines[:most:most], fmt.Sprintf("and %d more", len(lines)-most))
}

// periodicTask identifies one of the recurring tasks that the controller's node runs for a link.
type periodicTask int

const (
	taskTopics periodicTask = iota
	taskOffsets
	taskDraining
	taskPromoting
	taskCount
)

// findings holds the problems and notes from the last run of each periodic task.
type findings struct {
	log *slog.Logger

	mu   sync.Mutex
	last [taskCount]outcome
}

// set replaces the outcome of a task, and logs its new problems.
func (f *findings) set(d periodicTask, o outcome) {
	o.problems = shorten(o.problems)
	o.notes = shorten(o.notes)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range o.problems {
		if !slices.Contains(f.last[d].problems, p) {
			f.log.Warn("a link has a problem", "problem", p)
		}
	}
	f.last[d] = o
}

func (f *findings) list() (problems, notes []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.last {
		problems = append(problems, o.problems...)
		notes = append(notes, o.notes...)
	}
	return slices.Compact(problems), notes
}

// obstacles returns the obstacles of all tasks.
func (f *findings) obstacles() (all []adminapi.Obstacle) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.last {
		all = append(all, o.obstacles...)
	}
	return all
}
