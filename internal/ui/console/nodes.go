package console

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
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

// drain starts or cancels the drain of a node.
func drain(r *request) (string, error) {
	id, err := nodeID(r)
	if err != nil {
		return "", err
	}
	value := "true"
	set := &value
	if r.PostFormValue("cancel") != "" {
		set = nil
	}
	return "/nodes", r.Configure(r.ctx, fmt.Sprint(id), config.Drain, set)
}

func nodeID(r *request) (int32, error) {
	id, err := strconv.ParseInt(r.FormValue("node"), 10, 32)
	if err != nil || id < 0 {
		return 0, badRequest("%q is not a node: give its number", visible(r.FormValue("node")))
	}
	return int32(id), nil
}

func planDrain(r *request) (view, error) {
	n, err := r.oneNode()
	if err != nil {
		return view{}, err
	}
	return confirmView("Drain a node", "Nodes", plan{
		What: fmt.Sprintf("Node %d will transfer leadership of %s, and its %s will be reassigned to other nodes. Nothing new "+
			"will be assigned to it until you cancel the drain.", n.ID, times(n.Leads, "partition", "partitions"), times(n.Replicas, "replica", "replicas")),
		Notes: []string{"Once it is drained, it can be stopped and removed."}, Fields: [][2]string{{"node", fmt.Sprint(n.ID)}},
		Button:  fmt.Sprintf("Drain node %d", n.ID),
		Command: fmt.Sprintf("chronik cluster drain %d --wait", n.ID), Back: "/nodes"}), nil
}

// oneNode returns the node that a request names.
func (r *request) oneNode() (*diagnose.Node, error) {
	id, err := nodeID(r)
	if err != nil {
		return nil, err
	}
	o, err := diagnose.ReadOverview(r.ctx, r.Cluster)
	if err != nil {
		return nil, err
	}
	for _, n := range o.Report().Nodes {
		if n.ID == id {
			return n, nil
		}
	}
	return nil, notFound("the cluster has no node %d", id)
}

func planRemove(r *request) (view, error) {
	n, err := r.oneNode()
	if err != nil {
		return view{}, err
	}
	p := plan{What: fmt.Sprintf("Node %d (%s) will be permanently removed. The cluster rejects its data directory afterwards.", n.ID, n.Address),
		Fields: [][2]string{{"node", fmt.Sprint(n.ID)}}, Type: fmt.Sprint(n.ID), Button: fmt.Sprintf("Remove node %d", n.ID),
		Command: fmt.Sprintf("chronik cluster remove %d --execute", n.ID), Back: "/nodes"}
	switch {
	case n.Up:
		p.Blocked = "The node is running. Drain it first, and then stop it."
	case n.Replicas > 0:
		p.Blocked = fmt.Sprintf("It still holds %s. They are rebuilt on other nodes when it has been down for 15 "+
			"minutes, if there are enough nodes.", times(n.Replicas, "replica", "replicas"))
	}
	return confirmView("Remove a node", "Nodes", p), nil
}

func removeNode(r *request) (string, error) {
	id, err := nodeID(r)
	if err == nil {
		err = typed(r, fmt.Sprint(id))
	}
	if err != nil {
		return "", err
	}
	return "/nodes", r.Remove(r.ctx, id)
}
