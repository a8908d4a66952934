package console

import (
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// perPage is how many rows a page has.
const perPage = 100

// pager says which rows of a list a page shows.
type pager struct {
	Find           string
	All, From, To  int // From counts from 1
	Before, Behind string
	costly         bool // more rows than a page's were measured, so the page is not kept up to date
}

// named returns the rows whose name contains the parameter find.
func named[T any](r *request, rows []T, name func(T) string) []T {
	find := strings.ToLower(strings.TrimSpace(r.FormValue("find")))
	if find == "" {
		return rows
	}
	return slices.DeleteFunc(slices.Clone(rows), func(row T) bool { return !strings.Contains(strings.ToLower(name(row)), find) })
}

// namesOf returns the name of each row.
func namesOf[T any](rows []T, name func(T) string) (names []string) {
	for _, row := range rows {
		names = append(names, name(row))
	}
	return names
}

// paged returns one page of the rows whose names contain the "find" parameter. The "from" parameter selects the page.
func paged[T any](r *request, rows []T, name func(T) string) ([]T, pager) {
	p := pager{Find: strings.TrimSpace(r.FormValue("find"))}
	rows = named(r, rows, name)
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
	client.Topic
	client.Totals
	client.Marks
}

func (t topicRow) name() string { return t.Name }

func topicRows(all []client.Topic) []topicRow {
	rows := make([]topicRow, len(all))
	for i, t := range all {
		rows[i].Topic = t
	}
	return rows
}

// measureTopics sets the totals of rows.
func (r *request) measureTopics(rows []topicRow) {
	totals := r.Totals(r.ctx, namesOf(rows, topicRow.name), r.permissions().SeeSizes())
	for i := range rows {
		rows[i].Totals = totals[rows[i].Name]
	}
}

var topicColumns = columns[topicRow]{
	"name":       by(func(x topicRow) string { return x.Name }),
	"partitions": by(func(x topicRow) int { return x.Partitions }),
	"replicas":   by(func(x topicRow) int { return x.Replication }),
	"records":    by(func(x topicRow) int64 { return x.Records }),
	"size":       by(func(x topicRow) int64 { return x.Bytes }),
}

// topics lists the topics.
func topics(r *request) (view, error) {
	internal := r.FormValue("internal") != ""
	all, err := r.Topics(r.ctx, internal)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}

	if created := r.FormValue("created"); created != "" && !r.permissions().has(auth.Describe, auth.Topic, created) {
		r.Note("The topic was created. It is not listed, because you may not describe it.")
	}

	p := topicsPage{Internal: internal}
	p.Topics, p.pager = measured(r, topicRows(all), topicRow.name, topicColumns, r.measureTopics, "records", "size")
	marks := r.MarksOf(r.ctx, namesOf(p.Topics, topicRow.name)...)
	for i, t := range p.Topics {
		p.Topics[i].Marks = marks[t.Name]
	}
	return view{Title: "Topics", Nav: "Topics", Live: !p.costly, Data: p}, nil
}
