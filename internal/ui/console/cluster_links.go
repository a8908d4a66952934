package console

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

type linksPage struct {
	pager
	Links    []client.Link
	Mirrors  []mirrorRow
	Findings []diagnose.Finding
}

// mirrorRow is a topic of a cluster link. A promoted topic has a Lag of -1, and no Age.
type mirrorRow struct {
	Topic, Link, State, Age, Note string
	Lag                           int64
}

func newMirrorRow(l client.Link, m adminapi.MirrorStatus) mirrorRow {
	row := mirrorRow{Topic: m.Name, Link: l.Name, State: l.State(m), Lag: -1, Note: m.Note}
	if l.Paused {
		m.Waits = ""
	}
	if m.ReadOnly() {
		row.Lag = m.Lag
		row.Age = client.LagTime(m.Progress).String()
		row.Note = cmp.Or(m.Failure, m.Waits, m.Note)
	}
	return row
}

var mirrorColumns = columns[mirrorRow]{
	"topic": by(func(x mirrorRow) string { return x.Topic }),
	"link":  by(func(x mirrorRow) string { return x.Link }),
	"state": by(func(x mirrorRow) string { return x.State }),
	"lag":   by(func(x mirrorRow) int64 { return x.Lag }),
}

// clusterLinks shows the cluster links, their problems, and the lag of their mirror topics.
func clusterLinks(r *request) (view, error) {
	all, err := r.DescribeLinks(r.ctx, "")
	if errors.Is(err, client.ErrNoLinks) { // Nodes withhold the links from users who may not describe the cluster.
		err = kerr.ClusterAuthorizationFailed
	}
	if err != nil || wantsJSON(r.Request) {
		return view{Data: all}, err
	}
	p := linksPage{Links: all}
	for _, l := range all {
		p.Findings = append(p.Findings, diagnose.LinkFindings(l)...)
		for _, m := range l.Mirrors {
			p.Mirrors = append(p.Mirrors, newMirrorRow(l, m))
		}
	}
	mirrorColumns.sort(r, p.Mirrors)
	p.Mirrors, p.pager = paged(r, p.Mirrors, func(m mirrorRow) string { return m.Topic })
	return view{Title: "Cluster links", Nav: "Links", Live: true, Data: p}, nil
}
