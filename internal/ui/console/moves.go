package console

import (
	"cmp"
	"html/template"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
)

type movesPage struct {
	Moving []client.Move
	Next   []diagnose.PlannedMove
	Bytes  int64
	Stuck  []string
	Paused bool
	More   int
	// Drains has the nodes that are being emptied. Rate is the throttle as a user types it, or "".
	Drains    []int32
	Rate      string
	Throttles []string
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
	p.Drains = o.Drains()
	p.Throttles = o.Throttles()
	if rate := o.ReassignmentRate(); rate > 0 {
		p.Rate = client.Rate(rate)
	}

	next, bytes, stuck := o.Plan()
	p.Next, p.Bytes, p.Stuck = next[:min(len(next), perPage)], bytes, stuck
	forecast := o.Forecast(bytes, size)
	p.Notes = forecast.Notes
	p.Postponed = forecast.Postponed[:min(len(forecast.Postponed), perPage)]
	return view{Title: "Moves", Nav: "Moves", Live: true, Data: p}, nil
}

func toMoves[C change.Change](C) template.URL { return "/moves" }

var pauseForm = form[change.PauseBalancing]{
	parse: func(r *request) (change.PauseBalancing, error) {
		return change.PauseBalancing{Resume: r.PostFormValue("resume") != ""}, nil
	},
	back: toMoves[change.PauseBalancing],
}

var throttleForm = form[change.Throttle]{
	parse: func(r *request) (change.Throttle, error) {
		return change.ParseThrottle(cmp.Or(strings.TrimSpace(r.PostFormValue("rate")), "none"))
	},
	back: toMoves[change.Throttle],
}

var cancelMovesForm = form[change.CancelMoves]{
	title: "Cancel reassignments", nav: "Moves", button: "Cancel the reassignments",
	parse: func(r *request) (change.CancelMoves, error) {
		return change.CancelMoves{Topics: r.URL.Query()["topic"]}, nil
	},
	back: toMoves[change.CancelMoves],
}

var replicationForm = form[change.SetReplication]{
	title: "Change the replication factor", nav: "Topics", button: "Reassign the replicas",
	parse: func(r *request) (change.SetReplication, error) {
		return change.ParseSetReplication(r.FormValue("name"), cmp.Or(r.FormValue("replicas"), "3"))
	},
	name: func(s change.SetReplication) string { return s.Topic },
	back: func(change.SetReplication) template.URL { return "/" },
	next: toMoves[change.SetReplication],
}
