package audit

import (
	"html"
	"net/url"
	"regexp"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

const formType = "application/x-www-form-urlencoded"

var (
	hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
	wordToType  = regexp.MustCompile(`Type <b>([^<]*)</b>`)
)

// filledIn returns a form with the values of a query, the hidden fields of a page, and the word that it asks for.
func filledIn(query, page string) string {
	form, _ := url.ParseQuery(query)
	for _, field := range hiddenField.FindAllStringSubmatch(page, -1) {
		form.Set(field[1], html.UnescapeString(field[2]))
	}
	if word := wordToType.FindStringSubmatch(page); word != nil {
		form.Set("typed", word[1])
	}
	return form.Encode()
}

// submit posts a form of the console, and expects an entry.
func (c *cluster) submit(m *member, path, form string, event audit.Event, fields string) {
	c.t.Helper()
	c.expect("console POST "+path, event, fields, func() error {
		_, err := c.send("POST", m.AdminAddr()+path, plainJSON, formType, form)
		return err
	})
}

// confirm is submit for a change that has a preview.
func (c *cluster) confirm(m *member, path, query string, event audit.Event, fields string) {
	c.t.Helper()
	c.expect("console POST "+path, event, fields, func() error {
		page, err := c.send("GET", m.AdminAddr()+path+"?"+query, "text/html", "", "")
		if err == nil {
			_, err = c.send("POST", m.AdminAddr()+path, plainJSON, formType, filledIn(query, page))
		}
		return err
	})
}

func (c *cluster) useConsole(m *member) {
	c.submit(m, "/topics", "name=made", audit.TopicsCreated, "topics=made")
	c.confirm(m, "/topic/grow", "name=made&partitions=9", audit.TopicsGrown, "topics=made")
	c.confirm(m, "/setting/change", "of=topic:made&config=retention.ms&value=1h", audit.ConfigChanged, "name=made new=3600000")
	c.confirm(m, "/topic/delete", "name=made", audit.TopicsDeleted, "topics=made")

	topic := c.newTopic()
	c.useGroupPages(m, topic)
	c.confirm(m, "/topic/trim", "before=4&name="+topic, audit.RecordsDeleted, "topic="+topic+" new=0:4")

	c.eraseKey(m)

	c.openTransaction(m, "stuck", c.newTopic())
	c.confirm(m, "/transaction/abort", "id=stuck", audit.TransactionFenced, "transactional_id=stuck")

	c.useSchemaPages(m)
	c.useAccessPages(m)

	c.submit(m, "/moves", "", audit.ConfigChanged, "resource=Broker")
}

func (c *cluster) useGroupPages(m *member, topic string) {
	check(c.t, m.commit(c.t.Context(), "billing", topic, 5))
	check(c.t, m.commit(c.t.Context(), "billing", c.newTopic(), 5))

	group := "name=billing&topic=" + topic
	c.confirm(m, "/group/offsets", group+"&to=start", audit.OffsetsSet, "group=billing old=0:5 new=0:0 rewind=true")
	c.confirm(m, "/group/skip", group+"&partition=0", audit.OffsetsSet, "group=billing old=0:0 new=0:1")
	c.confirm(m, "/group/delete-offsets", group, audit.OffsetsDeleted, "group=billing topic="+topic)
	c.confirm(m, "/group/delete", group, audit.GroupDeleted, "group=billing")
}

func (c *cluster) useSchemaPages(m *member) {
	const form = "name=paid&text=%22int%22"
	page, err := c.send("POST", m.AdminAddr()+"/schema/new", "text/html", formType, form)
	check(c.t, err)

	c.submit(m, "/schema/register", filledIn(form, page), audit.SchemaRegistered, "subject=paid")
	c.confirm(m, "/schema/compatibility", "name=paid&level=NONE", audit.SchemaSettingChanged, "subject=paid compatibilityLevel=NONE")
	c.confirm(m, "/schema/delete", "name=paid", audit.SchemaDeleted, "subject=paid")
}

func (c *cluster) useAccessPages(m *member) {
	const acl = "who=User:cy&kind=Topic&name=orders&op=Read&pattern=Literal"
	c.submit(m, "/access/user", "user=cy&password=a+long+password", audit.CredentialChanged, "user=cy mechanism=2")
	c.changePasswords(m)
	c.confirm(m, "/access/add", acl, audit.ACLCreated, "")
	c.confirm(m, "/access/remove", acl, audit.ACLDeleted, "")
	c.confirm(m, "/access/grant", "role=producer&who=cy&topic=orders", audit.ACLCreated, "")
	c.confirm(m, "/quota/change", "user=cy&produce=1MiB", audit.QuotasChanged, "")
	c.confirm(m, "/policy/change", "prefix=shop.&owner=cy", audit.PolicySet, "prefix=shop.")
	c.confirm(m, "/policy/delete", "prefix=shop.", audit.PolicyDeleted, "prefix=shop.")
	c.confirm(m, "/revocations/add", "subject=cy&issued-before=2020-01-01", audit.CertificatesRevoked, "subject=CN=cy")
	c.confirm(m, "/revocations/undo", "subject=cy", audit.RevocationUndone, "subject=CN=cy")
	c.confirm(m, "/user/delete", "user=cy", audit.CredentialChanged, "user=cy mechanism=2 deleted=true")
	c.confirm(m, "/access/mode", "mode=trial", audit.ConfigChanged, "config=authorizer.mode new=trial")
}
