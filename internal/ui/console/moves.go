package console

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
)

type movesPage struct {
	Moving []client.Move
	Next   []diagnose.PlannedMove
	Bytes  int64
	Stuck  []string
	Paused bool
	More   int
	diagnose.Forecast
}

// moves shows which partitions move, and which would move next, and why.
func moves(r *request) (view, error) {
	o, err := diagnose.ReadOverview(r.ctx, r.Cluster)
	if err != nil {
		return view{}, err
	}
	if len(o.Moving) > 0 {
		r.Measure(r.ctx, o.Moving[:min(len(o.Moving), perPage)])
	}
	if wantsJSON(r.Request) {
		return view{Data: o.Moving}, nil
	}
	p := movesPage{Moving: o.Moving[:min(len(o.Moving), perPage)], Paused: o.Paused, More: max(len(o.Moving)-perPage, 0)}
	next, bytes, stuck := o.Plan()
	p.Next, p.Bytes, p.Stuck = next[:min(len(next), perPage)], bytes, stuck
	forecast := o.Forecast(bytes, size)
	p.Notes = forecast.Notes
	p.Postponed = forecast.Postponed[:min(len(forecast.Postponed), perPage)]
	return view{Title: "Moves", Nav: "Moves", Live: true, Data: p}, nil
}

// pauseMoves pauses or resumes automatic partition balancing.
func pauseMoves(r *request) (string, error) {
	value := "false"
	if r.PostFormValue("resume") != "" {
		value = "true"
	}
	return "/moves", r.Configure(r.ctx, "", config.PartitionBalance, &value)
}

// throttle limits the rate at which each node sends and receives for moves. An empty rate removes
// the limit.
func throttle(r *request) (string, error) {
	text := strings.TrimSpace(r.PostFormValue("rate"))
	if text == "" {
		return "/moves", r.Unthrottle(r.ctx)
	}
	rate, err := r.ParseRate(text)
	if err != nil {
		return "", failure{400, err}
	}
	rows, err := r.Moving(r.ctx, nil)
	if err == nil && len(rows) == 0 {
		err = badRequest("there is no reassignment to throttle")
	}
	if err != nil {
		return "", err
	}
	return "/moves", r.Throttle(r.ctx, rows, rate)
}

func planCancel(r *request) (view, error) {
	rows, err := r.Moving(r.ctx, nil)
	if err != nil {
		return view{}, err
	}
	p := plan{What: "These partitions will return to their original replicas.", Head: []string{"Topic", "Partition#",
		"Cancelled replicas"}, Button: "Cancel " + times(len(rows), "move", "moves"),
		Command: "chronik reassign cancel", Back: "/moves", Fields: [][2]string{{"seen", seen(moveNames(rows))}}}
	for _, m := range rows[:min(len(rows), perPage)] {
		p.Rows = append(p.Rows, []string{m.Topic, count(m.Partition), client.List(m.Adding)})
	}
	if len(rows) == 0 {
		p.Blocked = "No reassignment is in progress."
	}
	return confirmView("Cancel reassignments", "Moves", p), nil
}

func moveNames(rows []client.Move) (out []string) {
	for _, m := range rows {
		out = append(out, client.PartitionName(m.Topic, m.Partition)+" "+client.List(m.Adding))
	}
	return out
}

func cancelMoves(r *request) (string, error) {
	rows, err := r.Moving(r.ctx, nil)
	if err != nil {
		return "", err
	}
	if seen(moveNames(rows)) != r.PostFormValue("seen") {
		return "", errChanged
	}
	var req kadm.AlterPartitionAssignmentsReq
	for _, m := range rows {
		req.CancelAssign(m.Topic, m.Partition)
	}
	return "/moves", r.Reassign(r.ctx, req)
}

// moreReplicas returns the moves that give a request's topic more replicas, and their hash (see seen).
func moreReplicas(r *request) (rows []diagnose.PlannedMove, mark string, err error) {
	t, err := r.oneTopic()
	if err != nil {
		return nil, "", err
	}
	o, err := diagnose.ReadOverview(r.ctx, r.Cluster)
	if err != nil {
		return nil, "", err
	}
	id, rows := o.MoreReplicas(t.Name)
	state := []any{id}
	for _, m := range rows { // without the sizes, which change with each record
		state = append(state, m.Partition, m.From, m.To)
	}
	return rows, seen(state), nil
}

func planReplicas(r *request) (view, error) {
	rows, mark, err := moreReplicas(r)
	if err != nil {
		return view{}, err
	}
	name := r.FormValue("name")
	p := plan{Head: []string{"Partition#", "Is on", "New replicas"}, Button: "Add the replicas", Back: "/",
		Fields: [][2]string{{"name", name}, {"seen", mark}}}
	var bytes int64
	for i, m := range rows {
		if bytes += m.Bytes; i < perPage {
			p.Rows = append(p.Rows, []string{count(m.Partition), client.List(m.From), client.List(m.To)})
		}
	}
	p.What = fmt.Sprintf("Topic %s will get more replicas for %s. That copies %s to other nodes.",
		name, times(len(rows), "partition", "partitions"), size(bytes))
	if len(rows) == 0 {
		p.Blocked = "Each partition has three replicas, is moving, or has no other node to go to."
	}
	return confirmView("Add replicas", "Topics", p), nil
}

func addReplicas(r *request) (string, error) {
	rows, mark, err := moreReplicas(r)
	if err != nil {
		return "", err
	}
	if len(rows) == 0 || mark != r.PostFormValue("seen") {
		return "", errChanged
	}
	var req kadm.AlterPartitionAssignmentsReq
	for _, m := range rows {
		req.Assign(m.Topic, m.Partition, m.To)
	}
	return "/moves", r.Reassign(r.ctx, req)
}
