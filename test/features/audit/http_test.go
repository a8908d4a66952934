package audit

import (
	"github.com/chronik-go/chronik/internal/auth/audit"
)

const plainJSON = "application/json"

// registryCall returns a function that sends a request to a node's schema registry.
func (c *cluster) registryCall(m *member, method, path, body string) func() error {
	return func() error {
		_, err := c.send(method, m.RegistryAddr()+path, plainJSON, plainJSON, body)
		return err
	}
}

func (c *cluster) changeSchemas(m *member) {
	subject := c.newName("s")
	expect := func(method, route, path, body string, event audit.Event, fields string) {
		c.t.Helper()
		c.expect("registry "+method+" "+route, event, "subject="+subject+" "+fields, c.registryCall(m, method, path, body))
	}

	const schema = `{"schema": "\"string\""}`
	versions := "/subjects/" + subject + "/versions"
	expect("POST", "/subjects/SUBJECT/versions", versions, schema, audit.SchemaRegistered, "version=1")
	c.expectNone("registering a schema again", c.registryCall(m, "POST", versions, schema))

	changed := audit.SchemaSettingChanged
	expect("PUT", "/config/SCOPE", "/config/"+subject, `{"compatibility": "none"}`, changed, "setting=config compatibilityLevel=NONE")
	expect("DELETE", "/config/SCOPE", "/config/"+subject, "", changed, "setting=config deleted=true")
	expect("PUT", "/mode/SCOPE", "/mode/"+subject, `{"mode": "readonly"}`, changed, "setting=mode mode=READONLY")
	expect("DELETE", "/mode/SCOPE", "/mode/"+subject, "", changed, "setting=mode deleted=true")

	expect("DELETE", "/subjects/SUBJECT/versions/VERSION", versions+"/latest", "", audit.SchemaDeleted, "versions=1 permanent=false")
	expect("DELETE", "/subjects/SUBJECT", "/subjects/"+subject+"?permanent=true", "", audit.SchemaDeleted, "versions=[1] permanent=true")
}

func (c *cluster) writeOverHTTP(m *member) {
	const confluent, records = "application/vnd.kafka.json.v2+json", `{"records": [{"value": 1}]}`
	for _, w := range []struct{ route, suffix, contentType, body string }{
		{"/topics/{topic}/records", "/records", "text/plain", "a value"},
		{"/topics/{topic}", "", confluent, records},
		{"/topics/{topic}/partitions/{partition}", "/partitions/0", confluent, records},
	} {
		topic := c.newName("t")
		c.expect("gateway POST "+w.route, audit.TopicsAutoCreated, "topics="+topic, func() error {
			_, err := c.send("POST", m.HTTPAddr()+"/topics/"+topic+w.suffix, "*/*", w.contentType, w.body)
			return err
		})
	}
}
