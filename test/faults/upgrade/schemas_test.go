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

// schemaVersion is a version of a subject, as the registry has answered it.
type schemaVersion struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int    `json:"id"`
	Text    string `json:"schema"`
}

const (
	paymentsTopic = "payments" // has one record, with the first schema
	payment       = `{"f0":7}` + "\n"
)

// schemaKinds have a subject each, which gets a version in every step.
var schemaKinds = []struct {
	subject, kind string
	text          func(version int) string
}{
	{paymentsTopic + "-value", "avro", avroSchema},
	{"items-value", "protobuf", protobufSchema},
	{"notes-value", "json", jsonSchema},
}

func avroSchema(version int) string {
	var fields []string
	for i := range version {
		fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":"long","default":0}`, i))
	}
	return `{"type":"record","name":"Payment","fields":[` + strings.Join(fields, ",") + `]}`
}

func protobufSchema(version int) string {
	var fields []string
	for i := range version {
		fields = append(fields, fmt.Sprintf("int64 f%d = %d;", i, i+1))
	}
	return `syntax = "proto3"; message Item { ` + strings.Join(fields, " ") + ` }`
}

func jsonSchema(version int) string {
	return fmt.Sprintf(`{"type":"string","maxLength":%d}`, 10*version)
}

// addRegistry gives each node an address for the schema registry.
func (c *cluster) addRegistry() {
	c.t.Helper()
	for i, addr := range harness.AddrsForTest(c.t, len(c.Nodes)) {
		c.Nodes[i].Registry = addr
	}
}

func registryFlags(n *harness.Node) []string { return []string{"--schema-registry-addr", n.Registry} }

func registryURL(n *harness.Node) string { return "http://" + n.Registry }

// register registers a schema through a node.
func (c *cluster) register(n *harness.Node, subject, kind, text string) (v schemaVersion) {
	c.t.Helper()
	out := c.chronik(text, "schema", "register", subject, "-", "--type", kind, "--registry", registryURL(n), "-o", "json")
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
	return v
}

// addSchemas gives each subject a version, through another node each, and returns all versions. A
// schema that is registered again must keep its id.
func (c *cluster) addSchemas(all []schemaVersion, step int) []schemaVersion {
	c.t.Helper()
	for i, k := range schemaKinds {
		n := c.Nodes[(step+i)%len(c.Nodes)]
		v := c.register(n, k.subject, k.kind, k.text(step))
		if v.Version != step || slices.ContainsFunc(all, func(old schemaVersion) bool { return old.ID == v.ID }) {
			c.t.Fatalf("%s: version %d is registered as %+v, after %+v", c.versions(), step, v, all)
		}
		all = append(all, v)
		if again := c.register(n, k.subject, k.kind, k.text(1)); again != all[i] {
			c.t.Fatalf("%s: %+v is registered again as %+v", c.versions(), all[i], again)
		}
	}
	if step == 1 {
		c.create(paymentsTopic, 1)
		c.chronik(payment, "produce", paymentsTopic, "--subject", all[0].Subject)
	}
	c.checkSchemas(all)
	return all
}

// checkSchemas asks every node for each schema, by its version and by its id, and decodes a record.
func (c *cluster) checkSchemas(all []schemaVersion) {
	c.t.Helper()
	if len(all) == 0 {
		return
	}
	for _, n := range c.Nodes {
		for _, want := range all {
			byVersion := c.askRegistry(n, fmt.Sprintf("/subjects/%s/versions/%d", want.Subject, want.Version))
			byID := c.askRegistry(n, fmt.Sprint("/schemas/ids/", want.ID))
			if byVersion != want || byID.Text != want.Text {
				c.t.Fatalf("%s: node %d has %+v, and %q for the id, want %+v", c.versions(), n.ID, byVersion, byID.Text, want)
			}
		}
	}
	if got := c.chronik("", "consume", paymentsTopic, "--until-end", "--decode"); got != payment {
		c.t.Fatalf("%s: the record %q is decoded as %q", c.versions(), payment, got)
	}
}

// askRegistry repeats a request while the node fails to answer it. "Not found" ends the test.
func (c *cluster) askRegistry(n *harness.Node, path string) (v schemaVersion) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("node %d answers %s", n.ID, path), func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, registryURL(n)+path, nil)
		if err != nil {
			return err
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		switch {
		case err != nil:
			return err
		case res.StatusCode >= http.StatusInternalServerError:
			return fmt.Errorf("%s: %s", res.Status, body)
		case res.StatusCode != http.StatusOK:
			c.t.Fatalf("%s: node %d answers %s with %s: %s", c.versions(), n.ID, path, res.Status, body)
		}
		return json.Unmarshal(body, &v)
	})
	return v
}
