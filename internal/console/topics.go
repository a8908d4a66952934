package console

import (
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/ops"
)

// perPage is how many rows a page has.
const perPage = 100

// pager says which rows of a list a page shows.
type pager struct {
	Find           string
	All, From, To  int // From counts from 1
	Before, Behind string
}

// paged returns the rows that a request asks for: those whose name contains the parameter find,
// from the parameter from on.
func paged[T any](r *request, rows []T, name func(T) string) ([]T, pager) {
	p := pager{Find: strings.TrimSpace(r.FormValue("find"))}
	if p.Find != "" {
		var kept []T
		for _, row := range rows {
			if strings.Contains(strings.ToLower(name(row)), strings.ToLower(p.Find)) {
				kept = append(kept, row)
			}
		}
		rows = kept
	}
	from, _ := strconv.Atoi(r.FormValue("from"))
	from = min(max(from, 0), max(len(rows)-1, 0)) / perPage * perPage
	to := min(from+perPage, len(rows))
	p.All, p.From, p.To = len(rows), from+1, to
	link := func(at int) string {
		q := r.URL.Query()
		q.Set("from", strconv.Itoa(at))
		return r.URL.Path + "?" + q.Encode()
	}
	if from > 0 {
		p.Before = link(from - perPage)
	}
	if to < len(rows) {
		p.Behind = link(to)
	}
	return rows[from:to], p
}

type topicsPage struct {
	pager
	Topics   []topicRow
	Internal bool
}

type topicRow struct {
	ops.Topic
	ops.Totals
}

// topics lists the topics. Only those that the page shows are measured.
func topics(r *request) (view, error) {
	internal := r.FormValue("internal") != ""
	all, err := r.Topics(r.ctx, internal)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	shown, pages := paged(r, all, func(t ops.Topic) string { return t.Name })
	p := topicsPage{pager: pages, Internal: internal}
	var names []string
	for _, t := range shown {
		names = append(names, t.Name)
	}
	totals := r.Totals(r.ctx, names)
	for _, t := range shown {
		p.Topics = append(p.Topics, topicRow{t, totals[t.Name]})
	}
	return view{Title: "Topics", Nav: "Topics", Live: true, Data: p}, nil
}

// createTopic makes a topic, and goes to its records.
func createTopic(r *request) (string, error) {
	name := strings.TrimSpace(r.FormValue("name"))
	partitions := int64(-1)
	if text := strings.TrimSpace(r.FormValue("partitions")); text != "" {
		var err error
		if partitions, err = strconv.ParseInt(text, 10, 32); err != nil || partitions < 1 {
			return "", badRequest("%q is not a number of partitions", text)
		}
	}
	made, err := r.Admin.CreateTopics(r.ctx, int32(partitions), -1, nil, name)
	if err != nil {
		return "", err
	}
	for _, t := range made {
		if t.Err != nil {
			return "", ops.Refusal(t.Err, t.ErrMessage)
		}
	}
	return string(path("/topic", "name", name)), nil
}
