package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// period is the length in seconds of the period that a list's counts cover. Its methods write them in the units of the graphs.
type period float64

// Rate writes a count per second.
func (p period) Rate(n int64) string { return amountPerSecond(float64(n) / float64(p)) }

// ByteRate writes a size per second.
func (p period) ByteRate(bytes int64) string { return bytesPerSecond(float64(bytes) / float64(p)) }

// Delay writes a total delay.
func (period) Delay(millis int64) string { return milliseconds(float64(millis)) }

type clientsPage struct {
	period
	Query     adminapi.ClientQuery
	Groupings []string
	Clients   []adminapi.Client
	query     url.Values
}

// Heading returns the heading of a column. The nodes report only their top clients, so the order is always descending.
func (p clientsPage) Heading(order, label string) heading {
	query := maps.Clone(p.query)
	query.Set("sort", "-"+order)

	h := heading{Label: label, To: "?" + query.Encode()}
	if order == p.Query.Sort {
		h.Order = "descending"
	}
	return h
}

// listClients runs a query, and notes what its result lacks.
func (r *request) listClients(q adminapi.ClientQuery) (*adminapi.ClientList, error) {
	list, err := r.Clients(r.ctx, q)
	if err != nil {
		return nil, err
	}

	if err := client.MissingClients(list); err != nil {
		r.Note(sentence(err))
	}
	if list.OwnOnly {
		r.Note(client.OwnClientsOnly)
	}
	if list.Truncated {
		r.Note("There are more clients than these.")
	}
	return list, nil
}

// clusterClients lists the top clients of the cluster.
func clusterClients(r *request) (view, error) {
	q := adminapi.ClientQuery{
		Find: strings.TrimSpace(r.FormValue("find")), By: r.FormValue("by"), Limit: perPage,
		Sort: cmp.Or(strings.TrimPrefix(r.FormValue("sort"), "-"), "requests"),
	}
	list, err := r.listClients(q)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: list}, nil
	}

	p := clientsPage{
		period: period(list.Seconds), Query: q, Groupings: adminapi.ClientGroupings,
		Clients: list.Clients, query: r.URL.Query(),
	}
	return view{Title: "Clients", Nav: "Clients", Live: true, Data: p}, nil
}

// maxTopicClients bounds the clients on a topic's pages.
const maxTopicClients = 1000

type topicClientsPage struct {
	pager
	period
	Topic   client.Topic
	Tab     string
	Clients []topicClient
}

// topicClient is a client with its traffic in one topic.
type topicClient struct {
	adminapi.ClientName
	adminapi.ClientTopic
}

var topicClientColumns = columns[topicClient]{
	"id":     by(func(c topicClient) string { return c.ClientID }),
	"user":   by(func(c topicClient) string { return c.User }),
	"writes": by(func(c topicClient) int64 { return c.Produced }),
	"reads":  by(func(c topicClient) int64 { return c.Fetched }),
}

// topicClients shows who writes and reads a topic.
func topicClients(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	list, err := r.listClients(adminapi.ClientQuery{Topic: t.Name, Limit: maxTopicClients})
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: list}, nil
	}

	var rows []topicClient
	for _, c := range list.Clients {
		for _, traffic := range c.Topics {
			rows = append(rows, topicClient{c.ClientName, traffic})
		}
	}
	slices.SortStableFunc(rows, by(func(c topicClient) int64 { return -c.Produced - c.Fetched }))
	topicClientColumns.sort(r, rows)

	p := topicClientsPage{period: period(list.Seconds), Topic: t, Tab: "clients"}
	p.Clients, p.pager = paged(r, rows, func(c topicClient) string { return c.ClientID })
	return view{Title: visible(t.Name), Nav: "Topics", Live: true, Data: p}, nil
}
