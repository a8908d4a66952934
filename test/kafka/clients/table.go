package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
)

const (
	beginMark = "<!-- make suite NAME=clients writes from here -->"
	endMark   = "<!-- to here -->"
)

// row is the row of a client in the table.
type row struct {
	client, version string
	ok, cases       int
	login           string   // the mechanism and the cases of the run over TLS, or ""
	notes           []string // features that the client does not support
	failures        []string
	skipped         string // why it was skipped, or ""
	retried         bool   // it has failed in a first run, and these are the results of the second
}

// ran reports whether the program got as far as using the cluster.
func (o *outcome) ran() bool { return o == nil || !o.skipped && !o.installing }

// rows evaluates the output of a program, and returns a row for each of its clients.
func (p *program) rows(ctx context.Context, ci bool, c *cluster) []row {
	var out []row
	for _, cl := range p.Clients {
		r := p.evaluate(cl, ci)
		if r.skipped == "" {
			for _, l := range p.got {
				codec, isCodec := strings.CutPrefix(l.Case, codecCase)
				if l.Client != cl.Name || !isCodec || l.Result != "ok" {
					continue
				}
				if err := checkStored(ctx, c, p.prefix(cl)+"."+codec, codec); err != nil {
					r.ok--
					r.failures = append(r.failures, l.Case+": "+err.Error())
				}
			}
		}
		out = append(out, r)
	}
	// Cases of clients that the manifest does not name.
	for _, l := range p.got {
		if !slices.ContainsFunc(p.Clients, func(c client) bool { return c.Name == l.Client }) {
			out[0].failures = append(out[0].failures, fmt.Sprintf("case %s of a client %q that client.json does not name", l.Case, l.Client))
		}
	}
	return out
}

// evaluate compares the cases of a client with the expected ones.
func (p *program) evaluate(c client, ci bool) row {
	r := row{client: c.Name, cases: len(c.Cases)}
	if p.overTLS {
		r.login = p.Login
	}
	if p.outcome != nil && p.outcome.skipped {
		// In CI, exit code 77 is a failure if the toolchain exists.
		if !ci || missing(p.Toolchain, nil) != nil {
			r.skipped = p.outcome.why
			return r
		}
		r.failures = append(r.failures, "it says that it cannot run here, although its toolchain exists: "+p.outcome.why)
	} else if p.outcome != nil {
		r.failures = append(r.failures, p.outcome.why)
	}
	got := map[string]int{}
	for _, l := range p.got {
		if l.Client != c.Name {
			continue
		}
		if r.version != "" && r.version != l.Version {
			r.failures = append(r.failures, fmt.Sprintf("%s: version %q, before it %q", l.Case, l.Version, r.version))
		}
		r.version = l.Version
		got[l.Case]++
		switch {
		case !slices.Contains(c.Cases, l.Case):
			r.failures = append(r.failures, l.Case+": not among the cases of client.json")
		case got[l.Case] > 1:
			r.failures = append(r.failures, l.Case+": reported twice")
		case l.Result == "failed":
			r.failures = append(r.failures, l.Case+": "+l.Detail)
		case l.Result == "unsupported" && l.Detail == "":
			r.failures = append(r.failures, l.Case+": unsupported without a reason")
		case l.Result == "unsupported":
			r.addNote(l.Detail)
		default:
			r.ok++
			if l.Detail != "" && l.Case != "records" { // the detail of this case is its speed
				r.addNote(l.Detail)
			}
		}
	}
	var silent []string
	for _, name := range c.Cases {
		if got[name] == 0 {
			silent = append(silent, name)
		}
	}
	if len(silent) > 0 {
		r.failures = append(r.failures, strings.Join(silent, ", ")+": not reported")
	}
	return r
}

// addNote records a limit of the client once, however many cases meet it.
func (r *row) addNote(limit string) {
	if !slices.Contains(r.notes, limit) {
		r.notes = append(r.notes, limit)
	}
}

func (r row) failed() bool { return r.result() == "FAILED" }

func (r row) result() string {
	switch {
	case r.skipped != "":
		return "skipped"
	case len(r.failures) > 0:
		return "FAILED"
	}
	return "ok"
}

// note returns the notes on a client, or why it was skipped.
func (r row) note() string {
	if r.skipped != "" {
		return r.skipped
	}
	return strings.Join(r.notes, "; ")
}

// withLogins adds to the rows of clients the results of their runs over TLS.
func withLogins(rows, logins []row) []row {
	for _, l := range logins {
		i := slices.IndexFunc(rows, func(r row) bool { return r.client == l.client })
		if i < 0 {
			rows = append(rows, row{client: l.client, version: l.version})
			i = len(rows) - 1
		}
		r := &rows[i]
		r.login = fmt.Sprintf("%s, %d/%d", l.login, l.ok, l.cases)
		r.retried = r.retried || l.retried
		for _, n := range l.notes {
			r.addNote(n)
		}
		for _, f := range l.failures {
			r.failures = append(r.failures, "over TLS, "+f)
		}
	}
	return rows
}

type table struct {
	rows                    []row
	passed, failed, skipped int
	retried                 []string // the clients that have needed a second run
}

func newTable(rows []row) *table {
	t := &table{rows: rows}
	slices.SortStableFunc(t.rows, func(a, b row) int { return strings.Compare(a.client, b.client) })
	for _, r := range rows {
		if r.retried {
			t.retried = append(t.retried, r.client)
		}

		switch r.result() {
		case "skipped":
			t.skipped++
		case "FAILED":
			t.failed++
		default:
			t.passed++
		}
	}
	return t
}

// text returns the failures and the table for the terminal.
func (t *table) text() string {
	var b strings.Builder
	for _, r := range t.rows {
		for _, f := range r.failures {
			fmt.Fprintf(&b, "--- %s: %s\n", r.client, f)
		}
	}
	w := tabwriter.NewWriter(&b, 2, 8, 2, ' ', 0)
	fmt.Fprintln(w, "client\tversion\tcases ok\tover TLS\tresult\twhat it lacks")
	for _, r := range t.rows {
		note := r.note()
		fmt.Fprintf(w, "%s\t%s\t%d of %d\t%s\t%s\t%s\n", r.client, r.version, r.ok, r.cases, r.login, r.result(), note)
	}
	w.Flush()
	fmt.Fprintf(&b, "clients: %d passed, %d failed, %d skipped", t.passed, t.failed, t.skipped)
	if len(t.retried) > 0 {
		fmt.Fprintf(&b, "; %d needed a second run", len(t.retried))
	}
	b.WriteString("\n")
	return b.String()
}

// markdown returns the table for the manual.
func (t *table) markdown() string {
	var b strings.Builder
	b.WriteString("| client | version | cases ok | over TLS | limits of the client |\n|---|---|---|---|---|\n")
	for _, r := range t.rows {
		note := r.note()
		if r.skipped != "" {
			note = "skipped: " + note
		}
		for _, f := range r.failures {
			name, _, _ := strings.Cut(f, ":")
			note = "FAILED: " + name + "; " + note
		}
		fmt.Fprintf(&b, "| %s | %s | %d/%d | %s | %s |\n", r.client, r.version, r.ok, r.cases, r.login, strings.ReplaceAll(note, "|", "\\|"))
	}
	return b.String()
}

// writeInto replaces the text between the markers of a file by the table.
func (t *table) writeInto(path string) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(old), beginMark)
	_, after, ok2 := strings.Cut(rest, endMark)
	if !ok || !ok2 {
		return fmt.Errorf("%s: the table goes between the lines %q and %q, which are not there", path, beginMark, endMark)
	}
	return os.WriteFile(path, []byte(before+beginMark+"\n\n"+t.markdown()+"\n"+endMark+after), 0o644)
}
