package console

import (
	"html/template"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/auth/certs"
)

type revocationsPage struct {
	Revocations []revocationRow
	pager
}

type revocationRow struct {
	Subject, IssuedBefore string
	Latest                bool // only a subject's latest revocation can be undone
}

// revocations lists the cluster's revoked certificates.
func revocations(r *request) (view, error) {
	all, err := r.Revocations(r.ctx)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: append(certs.RevocationList{}, all.Cluster...)}, nil
	}

	var rows []revocationRow
	for _, one := range all.Cluster {
		latest, _ := all.Cluster.Latest(one.Subject)
		rows = append(rows, revocationRow{one.Subject, change.IssueTime(one), one == latest})
	}

	var p revocationsPage
	p.Revocations, p.pager = paged(r, rows, func(row revocationRow) string { return row.Subject })
	return view{Title: "Revoked certificates", Nav: "Access", Data: p}, nil
}

var revokeForm = form[change.RevokeCertificates]{
	title: "Revoke certificates", nav: "Access", button: "Revoke them",
	parse: func(r *request) (change.RevokeCertificates, error) {
		now := r.console.node.Clock().Now().In(r.zone)
		return change.ParseRevokeCertificates(r.trimmed("subject"), r.trimmed("issued-before"), now)
	},
	back: func(change.RevokeCertificates) template.URL { return "/revocations" },
	name: func(c change.RevokeCertificates) string { return c.Subject },
}

var undoRevocationForm = form[change.UndoRevocation]{
	title: "Undo a revocation", nav: "Access", button: "Undo it",
	parse: func(r *request) (change.UndoRevocation, error) {
		return change.ParseUndoRevocation(r.FormValue("subject"))
	},
	back: func(change.UndoRevocation) template.URL { return "/revocations" },
}
