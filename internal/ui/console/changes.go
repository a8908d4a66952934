package console

import (
	"cmp"
	"encoding/json"
	"html/template"
	"net/http"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/auth/audit"
)

// form connects a form with a kind of change.
type form[C change.Change] struct {
	// parse reads the form's fields.
	parse func(*request) (C, error)
	// back returns the page that has the form. next returns the page to go to after the change, and defaults to back.
	back, next func(C) template.URL

	// These describe the confirmation page.
	title, nav, button string
	// name returns what the user must type to confirm a loss. It may be nil.
	name func(C) string
}

// confirmed serves a change with a confirmation page: GET shows the plan, and POST executes it.
func confirmed[C change.Change](c *Console, path string, logs audit.Declaration, f form[C]) {
	c.show(path, "confirm", f.preview)
	c.do(path, logs, f.confirm)
}

// preview shows the plan, and stores the exact change in the page.
func (f form[C]) preview(r *request) (view, error) {
	c, err := f.parse(r)
	if err != nil {
		return view{}, failure{http.StatusBadRequest, err}
	}
	p, err := c.Plan(r.ctx, r.Cluster)
	if err != nil {
		return view{}, err
	}
	p.Measure(r.ctx)
	if p.Unchecked != nil {
		p.Losses = append(p.Losses, "The check for losses has failed: "+p.Unchecked.Error())
	}
	if p.Refused != nil && (len(p.Lines) == 0 || refused(p.Refused)) {
		return view{}, p.Refused
	}

	exact, err := json.Marshal(cmp.Or[change.Change](p.Exact, c))
	if err != nil {
		return view{}, err
	}

	page := plan{
		What: strings.Join(p.Lines, " "), Notes: p.Warnings, Losses: p.Losses, Head: p.Head, Rows: grouped(p.Report),
		Fields: [][2]string{{"change", string(exact)}, {"seen", seenIn(p)}},
		Button: f.button, Type: f.toType(c, p), Command: p.CommandLine(), Back: string(f.back(c)),
	}
	switch {
	case p.Refused != nil:
		page.Blocked = sentence(p.Refused)
	case !p.Executable(), p.Idle:
		page.Blocked = "There is nothing to change."
		page.Command = ""
	}
	return view{Title: f.title, Nav: f.nav, Data: page}, nil
}

// confirm executes the change that preview has stored, unless its plan has become another.
func (f form[C]) confirm(r *request) (string, error) {
	var c C
	err := json.Unmarshal([]byte(r.PostFormValue("change")), &c)
	if err != nil {
		return "", errDamaged
	}

	p, err := c.Plan(r.ctx, r.Cluster)
	if err != nil {
		return "", err
	}
	if refused(p.Refused) {
		return "", p.Refused
	}
	p.Measure(r.ctx)
	if seenIn(p) != r.PostFormValue("seen") {
		return "", errChanged
	}

	if name := f.toType(c, p); name != "" && r.PostFormValue("typed") != name {
		return "", badRequest("nothing was changed: type %q to confirm it", visible(name))
	}
	return f.execute(r, c, p)
}

// submit makes a change that can lose nothing, without a confirmation page.
func (f form[C]) submit(r *request) (string, error) {
	c, err := f.parse(r)
	if err != nil {
		return "", failure{http.StatusBadRequest, err}
	}
	p, err := c.Plan(r.ctx, r.Cluster)
	if err != nil {
		return "", err
	}
	return f.execute(r, c, p)
}

// execute makes the whole change or none of it, and returns the page to go to.
func (f form[C]) execute(r *request, c C, p *change.Plan) (string, error) {
	if p.Refused != nil {
		return "", p.Refused
	}

	_, err := p.Execute(r.ctx)
	if f.next != nil {
		return string(f.next(c)), err
	}
	return string(f.back(c)), err
}

// toType returns the name that the user must type, or "".
func (f form[C]) toType(c C, p *change.Plan) string {
	if f.name == nil || !risky(p) {
		return ""
	}
	return f.name(c)
}

// seenIn returns the hash of what must not change between a preview and its confirmation. The figures of a loss change
// with each record, so it only matters whether there is one.
func seenIn(p *change.Plan) string { return seen([]any{p.Basis, risky(p)}) }

func risky(p *change.Plan) bool { return len(p.Losses) > 0 || p.Unchecked != nil }

// grouped returns the rows of a report, with separators in their numbers.
func grouped(r change.Report) [][]string {
	var rows [][]string
	for _, row := range r.Rows {
		row = slices.Clone(row)
		for i, cell := range row {
			if strings.HasSuffix(r.Head[i], "#") && strings.Trim(cell, "-0123456789") == "" {
				row[i] = count(cell)
			}
		}
		rows = append(rows, row)
	}
	return rows
}
