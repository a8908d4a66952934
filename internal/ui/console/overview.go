package console

import (
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/node/history"
)

// overview lists the problems of the cluster with suggested actions, the most urgent first.
func overview(r *request) (view, error) {
	if !wantsJSON(r.Request) && !r.permissions().onCluster(auth.Describe) {
		return memberOverview(r)
	}

	o, err := diagnose.ReadOverview(r.ctx, r.Cluster)
	if err != nil {
		return view{}, err
	}
	diagnose.CheckClients(r.ctx, r.Cluster, o)
	report := o.Report()
	if wantsJSON(r.Request) {
		return view{Data: report}, nil
	}
	p := overviewPage{Report: report, Up: up(report.Nodes), Partial: o.Partial}
	var own int
	p.Topics, own = o.Topics()
	p.Empty = p.Topics == 0 && !o.Partial
	p.Internal = report.Partitions - own
	if !p.Empty && !o.Partial { // the total would reveal the traffic of hidden topics
		p.Graphs = graphsFor(r, history.Query{Topics: []string{history.AllTopics}, Latency: true})
	}
	if !p.Empty {
		p.Lagging = r.laggingGroups()
	}
	for _, f := range report.Findings {
		if f.Bad {
			p.Faults++
		} else {
			p.Remarks++
		}
		p.Findings = append(p.Findings, withButton(f))
	}
	return view{Title: "Overview", Nav: "Overview", Live: true, Data: p}, nil
}

type overviewPage struct {
	*diagnose.Report
	Findings        []finding
	Faults, Remarks int
	Topics, Up      int
	Internal        int // the partitions of internal topics, which Report and the findings count too
	Empty, Partial  bool
	Graphs          *graphs
	Lagging         []client.GroupLag
	Member          *memberPage // set in place of Report for a user without permission to describe the cluster
}

// finding has a button if the console has a page for its suggested action.
type finding struct {
	diagnose.Finding
	Button, To string
}

// withButton gives a finding the button for its step. Buttons are links: a page shows each change
// first.
func withButton(f diagnose.Finding) finding {
	to := func(button, page string, pairs ...any) finding {
		return finding{f, button, string(path(page, pairs...))}
	}
	switch f.Step {
	case diagnose.RemoveNode:
		return to("Remove node "+f.Of+"…", "/node/remove", "node", f.Of)
	case diagnose.ResumeMoves:
		return to("Resume balancing", "/moves")
	case diagnose.AddReplicas:
		return to("Add replicas to "+f.Of+"…", "/topic/replicas", "name", f.Of)
	case diagnose.LowerRetention:
		return to("Lower the retention of "+f.Of+"…", "/setting", "of", "topic:"+f.Of, "config", "retention.ms")
	case diagnose.ShowPartitions:
		return to("Show the partitions of "+f.Of, "/topic/partitions", "name", f.Of)
	case diagnose.ShowNodes:
		return to("Show the nodes", "/nodes")
	case diagnose.ShowClients:
		return to("Show the clients", "/clients", "find", f.Of)
	case diagnose.ShowMoves:
		return to("Show reassignments", "/moves")
	}
	return finding{Finding: f}
}

func up(nodes []*diagnose.Node) (n int) {
	for _, x := range nodes {
		if x.Up {
			n++
		}
	}
	return n
}
