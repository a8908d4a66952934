package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/test/support/harness"
)

const feedTopic = "feed" // a numbered topic that is read over HTTP

// httpRecord is a record or a job in a response of the HTTP gateway.
type httpRecord struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Value     string `json:"value"`
	Receipt   string `json:"receipt"`
}

type httpResponse struct {
	Records []httpRecord `json:"records"`
	Cursor  string       `json:"cursor"`
	Jobs    []httpRecord `json:"jobs"`
}

// request sends a request to a node's HTTP gateway. It returns the errors after which a client tries
// again. Any other error status ends the test.
func (c *cluster) request(ctx context.Context, n *harness.Node, method, path, body string) (response httpResponse, err error) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.gateways[n.ID-1]+path, strings.NewReader(body))
	if err != nil {
		return response, err
	}
	req.Close = true // A kept connection would not survive the node's restart.
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return response, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return response, err
	}
	switch res.StatusCode {
	case http.StatusOK:
		err = json.Unmarshal(text, &response)
	case http.StatusConflict, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		err = fmt.Errorf("%s: %s", res.Status, text)
	default:
		c.t.Fatalf("%s: node %d responds to %s with %s: %s", c.versions(), n.ID, path, res.Status, text)
	}
	return response, err
}

// followCursors writes the next step's records, and resumes the cursor of each earlier step at each
// node. It returns the cursor behind the new records.
func (c *cluster) followCursors(cursors []string) string {
	c.t.Helper()
	step := len(cursors) + 1
	c.writeNumbered(feedTopic, step)
	for i, cursor := range cursors {
		for node := range c.Nodes {
			c.readFeed(node, "cursor="+cursor, numberedEnd(i+1), numberedEnd(step))
		}
	}
	return c.readFeed(step, "from=start", 0, numberedEnd(step))
}

// readFeed reads in pages, and asks the next node for each page. In each partition it must get the
// records from one offset up to another, once and in order. It returns the last cursor.
func (c *cluster) readFeed(node int, query string, from, to int64) (cursor string) {
	c.t.Helper()
	next := slices.Repeat([]int64{from}, numberedPartitions)
	c.eventually(c.versions()+": reading over HTTP", func(ctx context.Context) error {
		for ; slices.Min(next) < to; node++ {
			n := c.Nodes[node%len(c.Nodes)]
			page, err := c.request(ctx, n, http.MethodGet, "/topics/"+feedTopic+"/records?max=50&wait=1s&"+query, "")
			if err != nil {
				return fmt.Errorf("at offsets %v of %d: %w", next, to, err)
			}
			for _, r := range page.Records {
				if want := next[r.Partition]; r.Offset != want || r.Value != numberedValue(r.Partition, want) {
					c.t.Fatalf("%s: node %d returns %+v for %s, want offset %d", c.versions(), n.ID, r, query, want)
				}
				next[r.Partition]++
			}
			cursor = page.Cursor
			query = "cursor=" + cursor
		}
		return nil
	})
	return cursor
}
