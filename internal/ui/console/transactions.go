package console

import (
	"html/template"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
)

type transactionsPage struct {
	pager
	Transactions []transactionRow
	All          bool
}

type transactionRow struct {
	client.Transaction
	Since      string
	Partitions int
}

// transactionsRequest asks for the ids that a page needs. There may be millions of idle ones.
func transactionsRequest(r *request) *kmsg.ListTransactionsRequest {
	req := kmsg.NewPtrListTransactionsRequest()
	if r.FormValue("all") == "" && !wantsJSON(r.Request) {
		req.StateFilters = client.OpenStates()
	}
	req.DurationFilterMillis = -1
	return req
}

func inZone(text string, zone *time.Location) string {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return text
	}
	return t.In(zone).Format("2006-01-02 15:04:05")
}

func open(state string) bool {
	return state == "Ongoing" || state == "PrepareCommit" || state == "PrepareAbort"
}

var transactionColumns = columns[client.Transaction]{
	"id":       by(func(x client.Transaction) string { return x.ID }),
	"state":    by(func(x client.Transaction) string { return x.State }),
	"producer": by(func(x client.Transaction) int64 { return x.ProducerID }),
}

// transactions lists the open transactions, or all transactional ids.
func transactions(r *request) (view, error) {
	all, err := r.Transactions(r.ctx, transactionsRequest(r))
	if err != nil {
		if len(all) == 0 {
			return view{}, err
		}
		r.Note(sentence(err))
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	p := transactionsPage{All: r.FormValue("all") != ""}
	rows := all
	if !p.All {
		rows = nil
		for _, t := range all {
			if open(t.State) {
				rows = append(rows, t)
			}
		}
	}
	transactionColumns.sort(r, rows)
	shown, pages := paged(r, rows, func(t client.Transaction) string { return t.ID })
	p.pager = pages
	for _, t := range shown {
		row := transactionRow{Transaction: t, Since: "–"}
		if open(t.State) {
			if d, err := r.DescribeTransaction(r.ctx, t.ID); err == nil {
				row.Partitions = len(d.Partitions)
				if d.Started != nil {
					row.Since = inZone(*d.Started, r.zone)
				}
			}
		}
		p.Transactions = append(p.Transactions, row)
	}
	return view{Title: "Transactions", Nav: "Transactions", Live: true, Data: p}, nil
}

var abortForm = form[change.AbortTransaction]{
	title: "Abort a transaction", nav: "Transactions", button: "Abort it",
	parse: func(r *request) (change.AbortTransaction, error) {
		return change.AbortTransaction{ID: r.FormValue("id")}, nil
	},
	back: func(change.AbortTransaction) template.URL { return "/transactions" },
}
