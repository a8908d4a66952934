package registry

import (
	"net/url"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
)

func TestWhichPermissionsARequestNeeds(t *testing.T) {
	const body = `{"references":[{"subject":"r"}]}`
	tests := []struct {
		method, path string
		want         []permission
	}{
		{"GET", "/schemas/ids/1?subject=s", nil},
		{"GET", "/subjects", nil},
		{"GET", "/config", nil},
		{"GET", "/mode/:.c:", nil},
		{"GET", "/config/s", []permission{{auth.Read, "s"}}},
		{"GET", "/subjects/s/versions/1", []permission{{auth.Read, "s"}}},
		{"POST", "/subjects/s", []permission{{auth.Read, "s"}, {auth.Read, "r"}}},
		{"POST", "/subjects/s/versions", []permission{{auth.Write, "s"}, {auth.Read, "r"}}},
		{"POST", "/contexts/c/subjects/s/versions", []permission{{auth.Write, ":.c:s"}, {auth.Read, ":.c:r"}}},
		{"DELETE", "/subjects/s", []permission{{auth.Delete, "s"}}},
		{"DELETE", "/subjects/s/versions/1?permanent=true", []permission{{auth.Delete, "s"}}},
		{"PUT", "/config/s", []permission{{auth.AlterConfigs, "s"}}},
		{"PUT", "/config", []permission{alterCluster}},
		{"DELETE", "/config/:.c:", []permission{alterCluster}},
		{"PUT", "/mode/s", []permission{alterCluster}},
		{"DELETE", "/mode/s", []permission{alterCluster}},
	}
	for _, test := range tests {
		if got := requiredPermissions(mustParse(t, test.method, test.path, body)); !slices.Equal(got, test.want) {
			t.Errorf("%s %s needs %v, want %v", test.method, test.path, got, test.want)
		}
	}
}

func TestWhichACLsAllowReadingASubject(t *testing.T) {
	const client, other = "User:client", "User:other"
	const subject, topic = aclPrefix + "t-value", "t"
	type acls = []auth.ACL
	acl := func(who auth.Principal, permission auth.Permission, op auth.Operation, name string) auth.ACL {
		resource := auth.Resource{Type: auth.Topic, Name: name, Pattern: auth.Literal}
		return auth.ACL{Resource: resource, Principal: who, Host: auth.Wildcard, Operation: op, Permission: permission}
	}
	allow := func(name string) auth.ACL { return acl(client, auth.Allow, auth.Read, name) }
	deny := func(name string) auth.ACL { return acl(client, auth.Deny, auth.Read, name) }
	tests := []struct {
		name           string
		acls           acls
		allowUncovered bool
		want           bool
	}{
		{"none", nil, false, false},
		{"of the subject", acls{allow(subject)}, false, true},
		{"of its topic", acls{allow(topic)}, false, true},
		{"of another topic", acls{allow("u")}, false, false},
		{"to write to its topic", acls{acl(client, auth.Allow, auth.Write, topic)}, false, true},
		{"a denial for the subject", acls{allow(topic), deny(subject)}, false, false},
		{"a denial for the topic among all topics", acls{allow(auth.Wildcard), deny(topic)}, false, false},
		{"neither name is covered", nil, true, true},
		{"the topic is covered", acls{acl(other, auth.Allow, auth.Read, topic)}, true, false},
		{"the subject is covered", acls{acl(other, auth.Allow, auth.Read, subject)}, true, false},
	}
	for _, test := range tests {
		policy := &auth.Policy{ACLs: new(auth.ACLs).With(test.acls, nil), AllowUncovered: test.allowUncovered}
		if got := (Permissions{Policy: policy, Identity: auth.Identity{Principal: client}}).allows(auth.Read, "t-value"); got != test.want {
			t.Errorf("%s: allowed is %v, want %v", test.name, got, test.want)
		}
	}
}

func TestWhichPageOfAListAClientGets(t *testing.T) {
	for text, want := range map[string][]int{
		"":                   {1, 2, 3},
		"offset=1&limit=1":   {2},
		"offset=2&limit=5":   {3},
		"offset=4":           {},
		"offset=-1&limit=-1": {1, 2, 3},
		"offset=x&limit=0":   {1, 2, 3},
	} {
		query, err := url.ParseQuery(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := page([]int{1, 2, 3}, query); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}

func TestTheLogNamesTheTopicsACLForASubject(t *testing.T) {
	topic := auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal}
	acls := []auth.ACL{
		{Resource: topic, Principal: "Group:readers", Host: auth.Wildcard, Operation: auth.Read, Permission: auth.Allow},
		{Resource: topic, Principal: "Group:writers", Host: auth.Wildcard, Operation: auth.Write, Permission: auth.Allow},
		{Resource: topic, Principal: "Group:guests", Host: auth.Wildcard, Operation: auth.All, Permission: auth.Deny},
	}
	for _, acl := range acls {
		who := auth.Identity{Principal: "User:ann", Groups: []auth.Principal{acl.Principal}}
		p := Permissions{Policy: &auth.Policy{ACLs: new(auth.ACLs).With(acls, nil)}, Identity: who}
		if got := p.rule(p.allows(auth.Read, "t-value"), auth.Read, auth.Topic, aclPrefix+"t-value"); got != acl.String() {
			t.Errorf("the rule is %q, want %q", got, acl)
		}
	}
}
