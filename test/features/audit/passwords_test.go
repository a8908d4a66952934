package audit

import (
	"net/http/cookiejar"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// changePasswords needs the user cy.
func (c *cluster) changePasswords(m *member) {
	const changed = audit.CredentialChanged
	c.submit(m, "/user/rotate", "user=cy&password=another+password", changed, "user=cy mechanism=2 action=rotate")
	c.confirm(m, "/user/end-rotation", "user=cy", changed, "user=cy mechanism=2 action=end-rotation")

	connect := func() {
		login := scram.Auth{User: "cy", Pass: "another password"}.AsSha512Mechanism()
		cl, err := kgo.NewClient(kgo.SeedBrokers(m.endpoint), kgo.SASL(login))
		check(c.t, err)
		c.t.Cleanup(cl.Close)
		check(c.t, cl.Ping(c.t.Context()))
	}
	connect()
	c.confirm(m, "/clients/disconnect", "user=cy", audit.ClientsDisconnected, "user=cy connections=1")
	connect()
	c.expect(tagName(adminapi.ConnectionsTag), audit.ClientsDisconnected, "user=cy connections=1", func() error {
		return c.command(m, adminapi.ConnectionsTag, adminapi.ConnectionQuery{User: "cy"})
	})

	credentials, err := client.NewCredentials("first password")
	check(c.t, err)
	c.expect(tagName(adminapi.PasswordChangeTag), changed, "user=ann mechanism=2 action=replace", func() error {
		replace := adminapi.PasswordCommand{User: "ann", Action: auth.ReplacePassword, Credentials: credentials}
		return c.command(m, adminapi.PasswordChangeTag, replace)
	})

	c.web.Jar, err = cookiejar.New(nil)
	check(c.t, err)
	defer func() { c.web.Jar = nil }()
	_, err = c.send("POST", m.AdminAddr()+"/login", "text/html", formType, "user=ann&password=first+password")
	check(c.t, err)
	c.submit(m, "/account/password", "present=first+password&password=second+one&repeated=second+one", changed, "user=ann mechanism=2")
}
