package disaster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// schemas registers ever new schemas. No id may ever mean two of them, even if the first was lost.
type schemas struct {
	ids map[string]int // of all runs, by subject
}

func (s *schemas) setUp(*cluster) { s.ids = map[string]int{} }

type registered struct {
	ID     int
	Schema string
}

func askRegistry(ctx context.Context, c *cluster, method, path, body string) (answer registered, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+c.Nodes[0].Registry+path, strings.NewReader(body))
	if err != nil {
		return answer, err
	}
	client := http.Client{Transport: &http.Transport{TLSClientConfig: c.tls, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return answer, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("%s %s: %s: %v", method, path, text, err)
	}
	err = json.Unmarshal(text, &answer)
	return answer, err
}

func recordName(subject string) string { return strconv.Quote(strings.ReplaceAll(subject, "-", "_")) }

func (s *schemas) register(ctx context.Context, c *cluster, subject string) error {
	schema := `{"type": "record", "fields": [], "name": ` + recordName(subject) + `}`
	got, err := askRegistry(ctx, c, http.MethodPost, "/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema": %q}`, schema))
	if err != nil {
		return err
	}
	for other, id := range s.ids {
		if id == got.ID {
			c.t.Errorf("the schemas of %s and %s both have the id %d", other, subject, id)
		}
	}
	s.ids[subject] = got.ID
	return nil
}

func (s *schemas) work(ctx context.Context, c *cluster, l *ledger) {
	l.repeat(ctx, 10*pace, func(_ int, subject string) error { return s.register(ctx, c, subject) })
}

func (s *schemas) check(c *cluster, l *ledger, p promise) {
	ctx := c.bounded()
	c.until(func() error { return s.register(ctx, c, l.run+"after") })
	for _, subject := range l.before(p.keeps) {
		got, err := askRegistry(ctx, c, http.MethodGet, fmt.Sprint("/schemas/ids/", s.ids[subject]), "")
		if !strings.Contains(got.Schema, recordName(subject)) {
			c.t.Fatalf("the id of %s has the schema %q: %v", subject, got.Schema, err)
		}
	}
}
