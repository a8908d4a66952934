package console

import (
	"errors"
	"fmt"
	"html/template"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
)

type nodesPage struct {
	Nodes   []nodeRow
	Remarks []string
	IO      ioTable
}

type nodeRow struct {
	*diagnose.Node
	Why     string // why it should not be stopped now, empty if it may be
	Unknown bool   // the user may not see enough for an answer
}

var nodeColumns = columns[nodeRow]{
	"node":     by(func(x nodeRow) int32 { return x.ID }),
	"state":    by(func(x nodeRow) string { return x.State() }),
	"version":  by(func(x nodeRow) string { return x.Version }),
	"rack":     by(func(x nodeRow) string { return x.Rack }),
	"leads":    by(func(x nodeRow) int { return x.Leads }),
	"replicas": by(func(x nodeRow) int { return x.Replicas }),
	"disk":     by(func(x nodeRow) float64 { return float64(x.DiskSize-x.DiskFree) / float64(max(x.DiskSize, 1)) }),
}

// nodes lists the nodes, and says which may be stopped now.
func nodes(r *request) (view, error) {
	o, err := diagnose.ReadOverview(r.ctx, r.Cluster)
	if err != nil {
		return view{}, err
	}
	all := o.Report().Nodes
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	p := nodesPage{}
	for _, n := range all {
		why, remarks, err := o.Stoppable(n.ID)
		unknown := errors.Is(err, diagnose.ErrPartial)
		if unknown {
			remarks = []string{err.Error()}
		} else if err != nil {
			return view{}, err
		}
		if len(remarks) > 0 {
			p.Remarks = remarks
		}
		p.Nodes = append(p.Nodes, nodeRow{n, why, unknown})
	}
	nodeColumns.sort(r, p.Nodes)

	if !o.Partial {
		p.IO = recentIO(r, all)
	}
	return view{Title: "Nodes", Nav: "Nodes", Live: true, Data: p}, nil
}

func toNodes[C change.Change](C) template.URL { return "/nodes" }

var drainForm = form[change.Drain]{
	title: "Drain a node", nav: "Nodes", button: "Drain the node",
	parse: func(r *request) (change.Drain, error) {
		return change.ParseDrain(r.FormValue("node"), r.FormValue("throttle"))
	},
	back: toNodes[change.Drain],
}

var cancelDrainForm = form[change.CancelDrain]{
	title: "Cancel a drain", nav: "Nodes", button: "Cancel the drain",
	parse: func(r *request) (change.CancelDrain, error) { return change.ParseCancelDrain(r.FormValue("node")) },
	back:  toNodes[change.CancelDrain],
}

var removeNodeForm = form[change.RemoveNode]{
	title: "Remove a node", nav: "Nodes", button: "Remove the node",
	parse: func(r *request) (change.RemoveNode, error) { return change.ParseRemoveNode(r.FormValue("node")) },
	name:  func(r change.RemoveNode) string { return fmt.Sprint(r.Node) },
	back:  toNodes[change.RemoveNode],
}
