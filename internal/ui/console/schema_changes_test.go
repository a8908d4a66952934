package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

// serveSubject starts a node whose registry has the subject a/b.
func serveSubject(t *testing.T) *site {
	s := serve(t, enforced, func(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" })
	s.registry("POST", "/subjects/a%2Fb/versions", `{"schema":"\"int\""}`)
	return s
}

func (s *site) registry(method, path, body string) {
	s.t.Helper()
	status, answer, err := s.node.AskRegistry(s.t.Context(), auth.Connection{}, registry.Request{Method: method, Path: path, Body: []byte(body)})
	if status != http.StatusOK {
		s.t.Fatalf("%s %s: %d %s %v", method, path, status, answer, err)
	}
}

func TestSchemasAreDeletedInTwoSteps(t *testing.T) {
	s := serveSubject(t)
	const path = "/schema/delete"
	s.post(path, s.confirmation(path, "name=a/b"), http.StatusBadRequest, "to confirm it")
	s.has(path+"?name=a/b", "chronik schema delete a/b --registry "+s.node.RegistryAddr())
	outdated := s.confirmation(path, "name=a/b", "typed", "a/b")
	s.registry("POST", "/subjects/a%2Fb/versions", `{"schema":"\"long\""}`)
	s.post(path, outdated, http.StatusConflict, "has changed")
	soft := s.confirmation(path, "name=a/b&version=1", "typed", "a/b")
	s.post(path, soft, http.StatusOK, "Delete this version permanently")
	s.post(path, soft, http.StatusConflict, "has changed") // A double click must not delete permanently.
	s.post(path, s.confirmation(path, "name=a/b&version=1&permanent=true", "typed", "a/b"), http.StatusOK, ">a/b<")
	s.has(path+"?name=a/b&version=1", "does not exist")
	s.post(path, s.confirmation(path, "name=a/b", "typed", "a/b"), http.StatusOK, "Delete the subject permanently")
	s.has("/schemas", "Include 1 deleted subject")
	s.has("/schemas?deleted=1", ">a/b<")
	s.post(path, s.confirmation(path, "name=a/b&permanent=true", "typed", "a/b"), http.StatusOK, "No schema is registered yet. Register the first")
	s.has("/schemas", "order.avsc --registry "+s.node.RegistryAddr())
}

func TestCompatibilityIsSetForASubjectOrForAll(t *testing.T) {
	s := serveSubject(t)
	const path = "/schema/compatibility"
	for _, level := range change.CompatibilityLevels() {
		s.post(path, s.confirmation(path, "name=a/b&level="+level), http.StatusOK, "· "+level+"<")
	}
	s.post(path, s.confirmation(path, "level=FULL"), http.StatusOK, "<td>NONE<")
	s.has(path+"?name=a/b&level=default", "from NONE to FULL")
	s.post(path, s.confirmation(path, "name=a/b&level=default"), http.StatusOK, "· FULL<")
	if status, body := s.ask("GET", path+"?level=default", nil); status != http.StatusBadRequest || !strings.Contains(body, "must be one of") {
		t.Errorf("the default of all subjects is removed: %d\n%s", status, body)
	}
}

func TestSchemaChangesObeyTheModeAndACLs(t *testing.T) {
	s := serveSubject(t)
	deletion := s.confirmation("/schema/delete", "name=a/b", "typed", "a/b")
	level := s.confirmation("/schema/compatibility", "name=a/b&level=NONE")
	both := func(status int, text string) {
		t.Helper()
		s.post("/schema/delete", deletion, status, text)
		s.post("/schema/compatibility", level, status, text)
	}
	s.registry("PUT", "/mode", `{"mode":"READONLY"}`)
	s.has("/schema/delete?name=a/b", "read-only mode")
	s.has("/schema/compatibility?name=a/b&level=NONE", "read-only mode")
	s.registry("PUT", "/mode", `{"mode":"READWRITE"}`)
	s.logIn("ann")
	s.permit(auth.Allow, auth.Read, auth.Topic, "_schemas/a/b", "*")
	both(http.StatusForbidden, "lacks the permission")
}

func TestADeletionAnnouncesThatItResetsTheCompatibility(t *testing.T) {
	s := serveSubject(t)
	const preview, reset = "/schema/delete?name=a/b", "reset from NONE to the default, BACKWARD"
	s.registry("PUT", "/config/a%2Fb", `{"compatibility":"NONE"}`)
	s.has(preview+"&version=1", reset)
	s.registry("POST", "/subjects/a%2Fb/versions", `{"schema":"\"long\""}`)
	s.has(preview, "soft-deletes", reset)
	if strings.Contains(s.page(preview+"&version=1"), reset) {
		t.Error("a reset is announced, although a version remains")
	}
}
