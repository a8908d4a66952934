package console

import (
	"io/fs"
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/oidc"
)

// menu has the pages that every page links to.
var menu = []entry{{Name: "Overview", Path: "/"}, {Name: "Topics", Path: "/topics"}, {Name: "Groups", Path: "/groups"},
	{Name: "Clients", Path: "/clients"}, {Name: "Schemas", Path: "/schemas"}, {Name: "Nodes", Path: "/nodes"},
	{Name: "Moves", Path: "/moves"}, {Name: "Backups", Path: "/backups"}, {Name: "Links", Path: "/links"},
	{Name: "Access", Path: "/access"}, {Name: "Transactions", Path: "/transactions"}, {Name: "Settings", Path: "/settings"}}

func (c *Console) routes() {
	c.mux.HandleFunc("GET /ui/{file}", audit.ReadOnly, c.file)
	c.mux.HandleFunc("GET /login", audit.Authenticating, func(w http.ResponseWriter, r *http.Request) {
		c.loginPage(w, r, visitorOf(r), http.StatusOK, login{To: "/"})
	})
	c.mux.HandleFunc("POST /login", audit.Authenticating, c.logIn)
	c.mux.HandleFunc("POST /logout", audit.Authenticating, c.logOut)
	c.mux.HandleFunc("GET "+beginPath, audit.Authenticating, c.beginSSO)
	c.mux.HandleFunc("GET "+oidc.CallbackPath, audit.Authenticating, c.finishSSO)
	c.mux.HandleFunc("GET "+oidc.ConfigPath, audit.ReadOnly, c.serveLoginConfig)
	c.show("/account", "account", account)
	c.show("/node/io", "nodeio", nodeIO)
	c.mux.HandleFunc("GET /", audit.ReadOnly, func(w http.ResponseWriter, r *http.Request) {
		c.with(w, r, func(q *request) { c.fail(w, q, notFound("there is no page %s", visible(r.URL.Path))) })
	})
	c.mux.HandleFunc("GET /record/value", audit.ReadOnly, c.download)
	c.mux.HandleFunc("GET /topic/follow", audit.ReadOnly, c.follow)
	c.mux.HandleFunc("GET /topic/export", audit.ReadOnly, c.export)
	for _, p := range []struct {
		path, template string
		page           page
	}{
		{"/{$}", "overview", overview}, {"/topics", "topics", topics}, {"/groups", "groups", groups}, {"/nodes", "nodes", nodes}, {"/moves", "moves", moves},
		{"/access", "access", access}, {"/quotas", "quotas", quotas}, {"/transactions", "transactions", transactions}, {"/settings", "settings", settings},
		{"/topic", "records", listRecords}, {"/record", "record", record}, {"/topic/partitions", "partitions", partitions},
		{"/topic/groups", "topicgroups", topicGroups},
		{"/topic/settings", "topicsettings", topicSettings}, {"/group", "group", group}, {"/setting", "edit", edit}, {"/quota", "quota", quota},
		{"/topic/traffic", "traffic", traffic}, {"/find", "find", find}, {"/schemas", "subjects", subjects}, {"/schema", "subject", subject},
		{"/backups", "backups", backups}, {"/links", "links", clusterLinks}, {"/record/produce", "again", planProduceAgain},
		{"/clients", "clients", clusterClients}, {"/topic/clients", "topicclients", topicClients},
		{"/policies", "policies", policies}, {"/policy", "policy", showPolicy}, {"/policy/edit", "policyedit", editPolicy},
	} {
		c.show(p.path, p.template, p.page)
	}
	c.show("/revocations", "revocations", revocations)
	c.show("/schema/new", "version", newVersion)
	c.showFor("POST /schema/new", "version", checkVersion) // A schema is too long for a URL.
	c.changeRoutes()
}

// changeRoutes adds the forms that change something.
func (c *Console) changeRoutes() {
	c.do("/topics", audit.Logs(audit.TopicsCreated), createTopic)
	c.do("/topic/write", audit.Producing, writeRecord)
	c.do("/record/produce", audit.Producing, produceAgain)
	c.do("/topic/schema", audit.ReadOnly, decode)
	c.do("/moves", audit.Logs(audit.ConfigChanged), pauseForm.submit)
	c.do("/moves/throttle", audit.Logs(audit.ConfigChanged), throttleForm.submit)
	confirmed(c, "/moves/cancel", audit.Logs(audit.ReplicasReassigned), cancelMovesForm)
	confirmed(c, "/topic/replicas", audit.Logs(audit.ReplicasReassigned), replicationForm)
	confirmed(c, "/node/drain", audit.Logs(audit.ConfigChanged), drainForm)
	confirmed(c, "/node/drain/cancel", audit.Logs(audit.ConfigChanged), cancelDrainForm)
	confirmed(c, "/node/remove", audit.Logs(audit.NodeRemoved), removeNodeForm)
	c.do("/access/user", audit.Logs(audit.CredentialChanged), createUser)
	c.do("/user/rotate", audit.Logs(audit.CredentialChanged), rotateForm.submit)
	c.do("/account/password", audit.Logs(audit.CredentialChanged), ownPasswordForm.submit)
	c.do("/schema/register", audit.Logs(audit.SchemaRegistered), registerVersion)

	confirmed(c, "/topic/grow", audit.Logs(audit.TopicsGrown), growForm)
	confirmed(c, "/topic/trim", audit.Logs(audit.RecordsDeleted), trimForm)
	confirmed(c, "/topic/erase", audit.Logs(audit.ErasureBegun), eraseForm)
	confirmed(c, "/topic/delete", audit.Logs(audit.TopicsDeleted), topicDeletionForm)
	confirmed(c, "/setting/change", audit.Logs(audit.ConfigChanged), configForm)
	confirmed(c, "/policy/change", audit.Logs(audit.PolicySet), policyChangeForm)
	confirmed(c, "/policy/delete", audit.Logs(audit.PolicyDeleted), policyDeletionForm)

	confirmed(c, "/access/mode", audit.Logs(audit.ConfigChanged), modeForm)
	confirmed(c, "/access/add", audit.Logs(audit.ACLCreated), addACLForm)
	confirmed(c, "/access/remove", audit.Logs(audit.ACLDeleted), removeACLForm)
	confirmed(c, "/access/grant", audit.Logs(audit.ACLCreated), grantForm)
	confirmed(c, "/user/delete", audit.Logs(audit.CredentialChanged), deleteUserForm)
	confirmed(c, "/user/end-rotation", audit.Logs(audit.CredentialChanged), endRotationForm)
	confirmed(c, "/clients/disconnect", audit.Logs(audit.ClientsDisconnected), disconnectForm)
	confirmed(c, "/revocations/add", audit.Logs(audit.CertificatesRevoked), revokeForm)
	confirmed(c, "/revocations/undo", audit.Logs(audit.RevocationUndone), undoRevocationForm)
	confirmed(c, "/quota/change", audit.Logs(audit.QuotasChanged), quotaForm)

	confirmed(c, "/group/offsets", audit.Logs(audit.OffsetsSet), seekForm)
	confirmed(c, "/group/skip", audit.Logs(audit.OffsetsSet), skipForm)
	confirmed(c, "/group/delete", audit.Logs(audit.GroupDeleted), deleteGroupForm)
	confirmed(c, "/group/delete-offsets", audit.Logs(audit.OffsetsDeleted), deleteOffsetsForm)
	c.show("/group/requeue", "confirm", requeueForm.preview)
	c.do("/group/requeue", audit.Producing, requeue)
	confirmed(c, "/transaction/abort", audit.Logs(audit.TransactionFenced), abortForm)
	confirmed(c, "/schema/delete", audit.Logs(audit.SchemaDeleted), deleteSchemaForm)
	confirmed(c, "/schema/compatibility", audit.Logs(audit.SchemaSettingChanged), compatibilityForm)
}

// AuditDeclarations returns what each route writes to the audit log, by method and path.
func AuditDeclarations() map[string]audit.Declaration {
	var c Console
	c.routes()
	return c.mux.Declarations()
}

// file serves the style sheet and the script. Their URLs change with their content, so
// browsers may keep them.
func (c *Console) file(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("file")
	kind := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}
	i := strings.LastIndexByte(name, '.')
	if i < 0 || kind[name[i:]] == "" {
		http.NotFound(w, r)
		return
	}
	b, err := fs.ReadFile(ui, "ui/"+name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", kind[name[i:]])
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	send(w, r, http.StatusOK, b)
}
