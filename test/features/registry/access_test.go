package registry

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
)

func TestClientsHaveThePermissionsOfTheirTopics(t *testing.T) {
	ca := certstest.New(t, "cluster")
	s := start(t, 1, func(c *config.Node) {
		c.CertsDir, c.Registry.Access = ca.Dir(1), config.ForUsers
		c.KafkaAddr = "plaintext://" + c.KafkaAddr
		c.Kafka = map[string]string{config.SuperUsers: "User:CN=root;User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce, config.AllowWithoutACL: "true"}
	})
	as := func(user, password string) site {
		s := s
		s.url = strings.Replace(s.url, "//", "//"+user+":"+password+"@", 1)
		return s
	}
	rule := func(user string, p auth.Permission, op auth.Operation, kind auth.ResourceType, name string) {
		s.must(s.CreateACLs(t.Context(), []auth.ACL{
			{Resource: auth.Resource{Type: kind, Name: name, Pattern: auth.Literal}, Principal: auth.User(user),
				Host: "*", Operation: op, Permission: p},
		}))
	}
	s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))
	s.must(s.SetPassword(t.Context(), "bob", "secret-bob"))
	ann, bob, root := as("ann", "secret-ann"), as("bob", "secret-bob"), s
	root.url, root.http = strings.Replace(s.url, "http", "https", 1), &http.Client{Transport: &http.Transport{TLSClientConfig: ca.ClientConfig("root", time.Hour)}}
	rule("ann", auth.Allow, auth.Write, auth.Topic, "t")
	rule("bob", auth.Allow, auth.Read, auth.Topic, "_schemas/common")
	rule("bob", auth.Allow, auth.Describe, auth.Cluster, auth.ClusterName)

	s.refused("GET /subjects", "", 401)
	ann.want("POST /subjects/t-value/versions", posted(`"int"`), `"id":1,`)
	as("ann", "wrong").refused("GET /subjects", "", 401)
	root.want("POST /subjects/common/versions", posted(`"long"`), `"id":2,`)
	ann.want("GET /schemas/ids/1", "", "200 ")
	bob.refused("GET /schemas/ids/1", "", 40301)
	bob.want("GET /subjects", "", `["common"]`)
	bob.want("GET /schemas?subjectPrefix=t", "", "200 []")
	ann.refused("POST /subjects/t-key/versions", posted(`"int"`, needs("common")), 40301, "_schemas/common")
	for _, call := range []string{"DELETE /subjects/t-value", "PUT /config/t-value", "PUT /config", "PUT /config/:.c:", "PUT /mode/t-value"} {
		ann.refused(call, "{}", 40301)
	}
	rule("bob", auth.Allow, auth.Read, auth.Topic, "t")
	bob.want("GET /schemas/ids/1", "", "200 ")
	bob.refused("POST /subjects/t-value/versions", posted(`"long"`), 40301)
	rule("ann", auth.Deny, auth.Write, auth.Topic, "_schemas/t-value")
	ann.refused("POST /subjects/t-value/versions", posted(`"long"`), 40301)
	ann.want("POST /subjects/t-value", posted(`"int"`), `"id":1,`)
	s.must(s.SetPassword(t.Context(), "bob", "another-one"))
	bob.refused("GET /schemas/ids/1", "", 401)
}

// guarded starts a node that enforces ACLs. It returns a super user, and a user without any ACL.
func guarded(t *testing.T, allowWithoutACL bool) (root, bob site) {
	root = start(t, 1, func(c *config.Node) {
		c.Kafka = map[string]string{
			config.SuperUsers: "User:ANONYMOUS;User:root", config.AuthorizerMode: config.AuthorizerEnforce,
			config.AllowWithoutACL: fmt.Sprint(allowWithoutACL),
		}
		c.Registry.Access = config.ForUsers
	})
	as := func(user string) site {
		s := root
		s.must(s.SetPassword(t.Context(), user, "secret-"+user))
		s.url = strings.Replace(s.url, "//", "//"+user+":secret-"+user+"@", 1)
		return s
	}
	return as("root"), as("bob")
}

func TestAUserWithoutPermissionsDoesNotStopAnotherRegistry(t *testing.T) {
	root, bob := guarded(t, false)
	root.foreign(stored("a", 1, `"int"`))
	bob.refused("GET /schemas/ids/1", "", 50001, "schema.registry=true")
	root.must(root.Client.ProduceSync(t.Context(), stored("b", 2, `"long"`)).FirstErr())
}

func TestASubjectWithAnACLIsNotOpenToAll(t *testing.T) {
	root, bob := guarded(t, true)
	root.must(root.CreateACLs(t.Context(), []auth.ACL{{Resource: auth.Resource{Type: auth.Topic, Name: "_schemas/", Pattern: auth.Prefixed},
		Principal: auth.User("ann"), Host: "*", Operation: auth.Delete, Permission: auth.Allow}}))
	for _, subject := range []string{"common", "t-value"} {
		root.want("POST /subjects/"+subject+"/versions", posted(`"int"`), "200 ")
		bob.refused("DELETE /subjects/"+subject, "", 40301)
	}
}

func (s site) allow(user string, op auth.Operation, subject string) {
	resource := auth.Resource{Type: auth.Topic, Name: "_schemas/" + subject, Pattern: auth.Literal}
	s.must(s.CreateACLs(s.t.Context(), []auth.ACL{{Resource: resource, Principal: auth.User(user), Host: "*", Operation: op, Permission: auth.Allow}}))
}

func TestIndirectImportsNeedAPermission(t *testing.T) {
	root, bob := guarded(t, false)
	root.want("POST /subjects/hidden/versions", posted(record("secret", "int")), "200 ")
	root.want("POST /subjects/middle/versions", posted(`["R"]`, needs("hidden")), `"id":2,`)
	bob.refused("POST /subjects/own/versions", "the body is not decoded", 40301)
	root.allow("bob", auth.Write, "own")
	root.allow("bob", auth.Read, "middle")
	body := posted(`["null","R"]`, needs("middle"))
	bob.refused("POST /subjects/own/versions", body, 40301, "_schemas/hidden")
	root.want("GET /schemas/ids/2?format=resolved", "", "secret")
	bob.refused("GET /schemas/ids/2?format=resolved", "", 40301)
	bob.want("GET /subjects?limit=1", "", `["middle"]`)
	root.allow("bob", auth.Read, "hidden")
	bob.want("POST /subjects/own/versions", body, "200 ")
}

// Release 0.4.0 asked only for the permissions on direct imports.
func TestAProducerFindsItsIDWithoutAPermissionOnIndirectImports(t *testing.T) {
	root, bob := guarded(t, false)
	root.want("POST /subjects/hidden/versions", posted(record("secret", "int")), "200 ")
	root.want("POST /subjects/middle/versions", posted(`["R"]`, needs("hidden")), "200 ")
	body := posted(`["null", "R"]`, needs("middle"))
	root.want("POST /subjects/own/versions", body, `"id":3,`)
	root.allow("bob", auth.Write, "own")
	root.allow("bob", auth.Read, "middle")
	for _, call := range []string{"POST /subjects/own", "POST /subjects/own/versions"} {
		bob.want(call, body, `"id":3,`)
		for _, other := range []string{`["null","int","R"]`, `["Guess"]`} {
			bob.refused(call, posted(other, needs("middle")), 40301)
		}
	}
	bob.refused("POST /compatibility/subjects/own/versions/1", body, 40301)
}

func TestErrorsShowNothingOfAHiddenImport(t *testing.T) {
	root, bob := guarded(t, false)
	root.want("POST /subjects/hidden/versions", posted(`{"type":"enum","name":"E","symbols":["SECRET"]}`), "200 ")
	root.want("POST /subjects/middle/versions", posted(`["E"]`, needs("hidden")), `"id":2,`)
	bob.refused("GET /schemas/ids/2?format=resolved", "", 40301, "may read no subject")

	root.allow("bob", auth.Read, "middle")
	const check = "POST /compatibility/subjects/middle/versions/1?verbose=true"
	body := posted(`{"type":"enum","name":"E","symbols":["A"]}`)
	root.want(check, body, "SECRET")
	if got := bob.want(check, body, `"is_compatible":false`); strings.Contains(got, "SECRET") {
		t.Error(got)
	}
}
