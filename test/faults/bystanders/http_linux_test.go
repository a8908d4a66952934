package bystanders

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

func httpClient(over link) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: over.dial}}
}

// errBusy stands for status 503.
var errBusy = errors.New("the node is busy")

// call sends a request, and decodes the JSON of its response into result, unless that is nil.
func call(ctx context.Context, client *http.Client, method, url string, body []byte, result any) error {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusServiceUnavailable:
		return fmt.Errorf("%w: %s", errBusy, text)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s: %s", url, resp.Status, text)
	case result == nil:
		return nil
	}
	return json.Unmarshal(text, result)
}

// calling returns the work of a member that repeats a request over a link with a rate.
func calling(rate int, method, url string, body []byte) func(*member) error {
	return func(m *member) error {
		return m.repeatHTTP(rate, func(client *http.Client) error { return call(m.ctx, client, method, url, body, nil) })
	}
}

// slowHTTPReaders read records that are too large for a page to shrink.
func slowHTTPReaders(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createBacklog("backlog", 900*kB)
		r.crowd.add(n, calling(rate, "GET", r.gateway+"/topics/backlog/records?from=start", nil))
	}
}

// waitingHTTPReaders are browsers that poll a quiet topic. Those that are turned away try again after a second.
func waitingHTTPReaders(n int) func(*rig) {
	return func(r *rig) {
		r.createTopic("quiet", 1)
		r.crowd.add(n, func(m *member) error {
			ctx := httptrace.WithClientTrace(m.ctx, &httptrace.ClientTrace{WroteHeaders: m.advance})
			return m.repeatHTTP(0, func(client *http.Client) error {
				err := call(ctx, client, "GET", r.gateway+"/topics/quiet/records?wait=20s", nil, nil)
				if errors.Is(err, errBusy) {
					time.Sleep(time.Second)
					return nil
				}
				return err
			})
		})
	}
}

// slowHTTPWorkers take large jobs.
func slowHTTPWorkers(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createBacklog("backlog", 900*kB)
		r.startAtEarliest("workers")
		r.crowd.add(n, calling(rate, "POST", r.gateway+"/groups/workers/take?topic=backlog&wait=20s", nil))
	}
}

// slowHTTPWriters upload large records.
func slowHTTPWriters(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createTopic("bulk", 8)
		r.crowd.add(n, calling(rate, "POST", r.gateway+"/topics/bulk/records", largestValue))
	}
}

// httpTraffic is a bystander that produces a record of a size over HTTP, and reads it with a long poll.
func httpTraffic(size int) func(*rig) round {
	return func(r *rig) round {
		r.createTopic("live", 1)
		client := httpClient(link{})
		url := r.gateway + "/topics/live/records"
		value := randomValue(size)

		var page struct {
			Cursor  string
			Records []struct{}
		}
		harness.Check(r.t, call(r.context(), client, "GET", url, nil, &page))

		return func(ctx context.Context) error {
			if err := call(ctx, client, "POST", url, value, nil); err != nil {
				return err
			}
			if err := call(ctx, client, "GET", url+"?wait=10s&cursor="+page.Cursor, nil, &page); err != nil {
				return err
			}
			return expectOne(len(page.Records))
		}
	}
}

// httpJobs is a bystander that adds a job to its queue, and takes it.
func httpJobs(r *rig) round {
	r.createTopic("live", 1)
	r.startAtEarliest("bystanders")
	client := httpClient(link{})

	return func(ctx context.Context) error {
		if err := call(ctx, client, "POST", r.gateway+"/topics/live/records", []byte("job"), nil); err != nil {
			return err
		}

		var taken struct{ Jobs []struct{} }
		if err := call(ctx, client, "POST", r.gateway+"/groups/bystanders/take?topic=live&wait=10s", nil, &taken); err != nil {
			return err
		}
		return expectOne(len(taken.Jobs))
	}
}

func expectOne(records int) error {
	if records != 1 {
		return fmt.Errorf("the response has %d records instead of one", records)
	}
	return nil
}

// registerSchema registers an Avro schema with documentation of a size.
func registerSchema(ctx context.Context, r *rig, client *http.Client, subject string, size int) error {
	schema := fmt.Sprintf(`{"type": "record", "name": "R", "doc": %q, "fields": [{"name": "id", "type": "long"}]}`, randomValue(size))
	body, err := json.Marshal(map[string]string{"schema": schema})
	if err != nil {
		return err
	}
	return call(ctx, client, "POST", "http://"+r.cluster.Node(1).Registry+"/subjects/"+subject+"/versions", body, nil)
}

// slowSchemaListers are catalogs that download all schemas.
func slowSchemaListers(n, rate int) func(*rig) {
	return func(r *rig) {
		client := httpClient(link{})
		for i := range 100 {
			harness.Check(r.t, registerSchema(r.context(), r, client, fmt.Sprint("subject-", i), 10*kB))
		}
		r.crowd.add(n, calling(rate, "GET", "http://"+r.cluster.Node(1).Registry+"/schemas", nil))
	}
}

// schemaUser is a bystander that registers a schema, and lists the subjects.
func schemaUser(r *rig) round {
	client := httpClient(link{})
	return func(ctx context.Context) error {
		if err := registerSchema(ctx, r, client, "live-value", 100); err != nil {
			return err
		}
		return call(ctx, client, "GET", "http://"+r.cluster.Node(1).Registry+"/subjects", nil, nil)
	}
}
