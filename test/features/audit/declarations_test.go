package audit

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/gateway"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/ui/console"
)

func tagName(tag uint32) string { return fmt.Sprintf("tag %#x", tag) }

// declarations returns those of all APIs, tags and routes, by the names that cluster.expect takes. The admin address
// has only routes that change nothing, and httpserver.Mux rejects an undeclared one when any node starts.
func declarations() map[string]audit.Declaration {
	all := broker.AuditDeclarations()
	for tag, d := range adminapi.AuditDeclarations() {
		all[tagName(tag)] = d
	}
	for server, routes := range map[string]map[string]audit.Declaration{
		"console": console.AuditDeclarations(), "gateway": gateway.AuditDeclarations(), "registry": registry.AuditDeclarations(),
	} {
		for route, d := range routes {
			all[server+" "+route] = d
		}
	}
	return all
}

func TestEveryRequestIsDeclaredAndItsEventsAreDocumented(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/permissions.md")
	check(t, err)

	for request, d := range declarations() {
		if !d.Valid() {
			t.Errorf("%s does not say what it writes to the audit log", request)
		}
		for _, event := range d.Events {
			if !strings.Contains(string(manual), "`"+string(event)+"`") {
				t.Errorf("docs/permissions.md lacks %q, which %s logs", event, request)
			}
		}
	}
}

func TestEveryDeclaredEventIsLoggedOnceWithUserAndAddress(t *testing.T) {
	c := start(t, 2)
	for _, m := range c.nodes { // One of the two nodes forwards the request to the leader or the coordinator.
		c.changeTopics(m)
		c.changeGroups(m)
		c.abortTransactions(m)
		c.changeSchemas(m)
	}
	c.changeAccess(c.nodes[0])
	c.sendAdminCommands(c.nodes[1])
	c.writeOverHTTP(c.nodes[0])
	c.useConsole(c.nodes[1])

	damaged := start(t, 3)
	damaged.loseANode()
	maps.Copy(c.seen, damaged.seen)

	all := declarations()
	for request, d := range all {
		for _, event := range d.Events {
			if !c.seen[declared{request, event}] {
				t.Errorf("%s declares %q, but no step of this test causes that: add one", request, event)
			}
			delete(c.seen, declared{request, event})
		}
	}
	for d := range c.seen {
		t.Errorf("%s logs %q, but does not declare it", d.request, d.event)
	}
}
