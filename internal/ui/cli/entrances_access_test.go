package cli

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

func enforcingACLs(n *config.Node) {
	n.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
}

func TestAllEntrancesChangeACLsAlike(t *testing.T) {
	const list = "acl list --of {n}"
	denial := func(kind, name, refusal, want string) entranceCase {
		flag := strings.ToLower(kind)
		return entranceCase{
			name:    "deny " + name,
			command: fmt.Sprintf("acl deny {n} read --%s '%s'", flag, name),
			form:    "/access/add?who={n}&permission=Deny&op=Read&kind=" + kind + "&name=" + url.QueryEscape(name),
			file:    fmt.Sprintf("acls: [{principal: {n}, deny: read, %s: '%s'}]", flag, name),
			refusal: refusal, check: list, want: want,
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		denial("Topic", "pay.*", "", "Deny User:{n} * Read Topic:pay.*"),
		denial("Topic", "_schemas/a b", "", "Topic:_schemas/a b"),
		denial("Group", "night jobs", "", "Group:night jobs"),
		denial("Group", `"jobs*"`, "", `Group:"jobs*"`),
		denial("Group", `"a,b"*`, "", `Group:"a,b"*`),
		denial("Topic", "*.secret", "matches no topic", ""),
		denial("Topic", "shop.*.prod", "matches no topic", ""),
		denial("Topic", `"pay.*"`, "matches no topic", ""),
		denial("Group", `"jobs`, "stray quote", ""),
		{
			name:    "a list",
			command: "acl deny {n} read --topic 'wages, bonuses'",
			form:    "/access/add?who={n}&permission=Deny&op=Read&kind=Topic&name=wages,+bonuses",
			file:    "acls: [{principal: {n}, deny: read, topic: [wages, bonuses]}]",
			check:   list, want: "Topic:bonuses Deny User:{n} * Read Topic:wages",
		}, {
			name:    "a list without brackets",
			file:    "acls: [{principal: {n}, deny: read, topic: 'wages, bonuses'}]",
			refusal: "matches no topic", check: list,
		}, {
			name:    "a consumer whose name has colons",
			command: "acl allow k8s:{n} read --topic t --group 'g-*'",
			form:    "/access/grant?role=consumer&who=k8s:{n}&topic=t&group=g-*",
			file:    "acls: [{principal: 'User:k8s:{n}', allow: read, topic: t, group: g-*}]",
			check:   "acl list --of k8s:{n}", want: "User:k8s:{n} * Read Group:g-*",
		}, {
			name:    "all groups",
			command: "acl allow Group:* read --topic t",
			form:    "/access/add?who=Group:*&op=Read&kind=Topic&name=t",
			file:    "acls: [{principal: 'Group:*', allow: read, topic: t}]",
			refusal: "matches nobody", check: "acl list",
		}, {
			name:    "a removal",
			setup:   []string{`acl deny {n} read --group 'jobs*,"jobs*"'`},
			command: `acl remove {n} --group '"jobs*"' --execute`,
			form:    "/access/remove?who={n}&permission=Deny&op=Read&kind=Group&name=%22jobs*%22",
			check:   list, want: "RESOURCE Deny User:{n} * Read Group:jobs*",
		}, {
			name:    "a removal of nothing",
			command: "acl remove {n} --topic t --execute",
			form:    "/access/remove?who={n}&op=Read&kind=Topic&name=t",
			refusal: "has no such ACL", check: list,
		}, {
			name:    "an unknown mode",
			command: "acl mode strict", form: "/access/mode?mode=strict",
			refusal: "is not a mode", check: "config show brokers authorizer.mode",
		},
	}, enforcingACLs)
}

func TestAllEntrancesChangeQuotasAndUsersAlike(t *testing.T) {
	const list = "quota list"
	bad := func(name, value, refusal string) entranceCase {
		return entranceCase{
			name:    name + "=" + value,
			command: "quota set user:{n} " + name + "=" + value,
			form:    "/quota/change?user={n}&" + name + "=" + value,
			file:    "quotas: [{user: {n}, limits: {" + name + ": " + value + "}}]",
			refusal: refusal, check: list,
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		bad("produce", "0", "above 0"), bad("requests", "-5", "above 0"), bad("requests", "NaN", "above 0"),
		bad("fetch", "fast", "not a number"), bad("fetch", "1.5", "whole number"),
		{
			name:    "a host's name",
			command: "quota set ip:db connections=1", form: "/quota/change?ip=db&connections=1",
			file:    "quotas: [{ip: db, limits: {connections: 1}}]",
			refusal: "IP address", check: list,
		}, {
			name:    "a new user",
			command: "user create {n} --from - <<< long-enough",
			file:    "users: [{name: {n}, password: {file: " + savedSecret(t, "long-enough") + "}}]",
			check:   "user delete {n}", want: "{n} SCRAM-SHA-256,SCRAM-SHA-512",
		}, {
			name:    "a rotation",
			setup:   []string{"user create {n}"},
			command: "user rotate {n} --until 2999-01-01T00:00Z --from - <<< long-enough",
			form:    "POST /user/rotate?user={n}&password=long-enough&until=2999-01-01T00:00Z",
			check:   "user rotations {n} -o json", want: `"until": "2999-01-01T00:00:00Z"`,
		}, {
			name:    "a rotation that ends in the past",
			setup:   []string{"user create {n}"},
			command: "user rotate {n} --until 2001-01-01", form: "POST /user/rotate?user={n}&password=long-enough&until=2001-01-01",
			refusal: "not in the future", check: "user rotations {n}",
		}, {
			name:    "a rotation of nobody",
			command: "user rotate {n}", form: "POST /user/rotate?user={n}&password=long-enough",
			refusal: "does not exist", check: "user list",
		}, {
			name:    "a second rotation",
			setup:   []string{"user create {n}", "user rotate {n}"},
			command: "user rotate {n}", form: "POST /user/rotate?user={n}&password=long-enough",
			refusal: "two passwords already", check: "user rotations {n}",
		}, {
			name:    "the end of a rotation",
			setup:   []string{"user create {n}", "user rotate {n}"},
			command: "user end-rotation {n} --execute", form: "/user/end-rotation?user={n}",
			check: "user rotations {n} -o json", want: "[]",
		}, {
			name:    "a later end",
			setup:   []string{"user create {n}", "user rotate {n}"},
			command: "user end-rotation {n} --at 2999-01-01T00:00Z", form: "/user/end-rotation?user={n}&at=2999-01-01T00:00Z",
			check: "user rotations {n} -o json", want: `"until": "2999-01-01T00:00:00Z"`,
		}, {
			name:    "a disconnect of everybody",
			command: "client disconnect --execute", form: "/clients/disconnect",
			refusal: "name the clients", check: "user list",
		}, {
			name:    "a deletion",
			setup:   []string{"user create {n}"},
			command: "user delete {n} --execute", form: "/user/delete?user={n}",
			check: "user delete {n} -o json", want: "[]",
		}, {
			name:    "a deletion of nobody",
			command: "user delete {n} --execute", form: "/user/delete?user={n}",
			refusal: "does not exist", check: "user list",
		},
	})
}

func TestAllEntrancesNameAQuotasUserAlike(t *testing.T) {
	for _, c := range []struct{ typed, listed string }{
		{"CN=ops,OU=Platform,O=Example", "CN=ops,OU=Platform,O=Example"},
		{"<default>", "*"}, {`"<default>"`, `"<default>"`}, {`"*"`, `"*"`},
	} {
		t.Run(c.typed, func(t *testing.T) {
			sendThroughAllEntrances(t, []entranceCase{{
				name:    c.typed,
				setup:   []string{"quota set 'user:" + c.listed + "' produce=none"},
				command: "quota set 'user:" + c.typed + "' produce=1MiB",
				form:    "/quota/change?produce=1MiB&user=" + url.QueryEscape(c.typed),
				file:    "quotas: [{user: '" + c.typed + "', limits: {produce: 1MiB}}]",
				check:   "quota list", want: "QUOTAS user:" + c.listed + " produce=1MiB",
			}})
		})
	}
}

func TestOddACLsOfOtherToolsAreListedExportedAndRemoved(t *testing.T) {
	beside(t)
	single(t, enforcingACLs)
	connection, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)))
	noErrors(t, err)
	defer connection.Close()

	var acls []auth.ACL
	for _, who := range []auth.Principal{"User:ann", "Role:temps", "User:\x1b"} {
		for _, name := range []string{"pay.*", "pay.", "*.secret", " a, b", `"`, "two\nlines"} {
			for _, pattern := range []auth.Pattern{auth.Literal, auth.Prefixed} {
				on := auth.Resource{Type: auth.Topic, Name: name, Pattern: pattern}
				acls = append(acls, auth.ACL{
					Resource: on, Principal: who, Host: "*", Operation: auth.Read, Permission: auth.Deny,
				})
			}
		}
	}
	noErrors(t, (&client.Cluster{Client: connection}).CreateACLs(t.Context(), acls))

	export := must(t, "", "export")
	must(t, export, "apply", "--check", "--prune-all", "-f", "-")

	rows := strings.Split(strings.TrimSpace(must(t, "", "acl", "list")), "\n")[1:]
	if len(rows) != len(acls) {
		t.Fatalf("%d ACLs are listed as %q", len(acls), rows)
	}
	for _, row := range rows {
		_, name, _ := strings.Cut(row, "Topic:")
		code, _, errs := chronik(t, "", "acl", "remove", strings.Fields(row)[1], "--topic", name, "--execute")
		if code != 0 || errs != "1 removed\n" {
			t.Errorf("removing %s: code %d, %s", row, code, errs)
		}
	}
}

func TestChangesForAnUnknownUserWarn(t *testing.T) {
	beside(t)
	single(t, enforcingACLs)
	must(t, "", "user", "create", "ann")

	for user, warns := range map[string]bool{"anne": true, "ann": false, "CN=ops,O=x": false, "*": false} {
		for _, c := range []struct{ command, file string }{
			{command: "acl allow {u} read --group g"},
			{command: "quota set user:{u} produce=1MiB"},
			{"apply --execute -f -", "acls: [{principal: '{u}', allow: read, group: h}]"},
			{"apply --execute -f -", "quotas: [{user: '{u}', limits: {fetch: 1MiB}}]"},
		} {
			named := strings.NewReplacer("user: '{u}'", "user: '"+strings.ReplaceAll(user, "*", "<default>")+"'", "{u}", user).Replace
			code, _, errs := chronik(t, named(c.file), strings.Fields(named(c.command))...)
			if code != 0 || strings.Contains(errs, "there is no user") != warns {
				t.Errorf("%s: %v: code %d, %s", user, c, code, errs)
			}
		}
	}

	file := fmt.Sprintf("users: [{name: bob, password: {file: %s}}]\nacls: [{principal: bob, allow: read, group: g}]",
		savedSecret(t, "secret"))
	code, _, errs := chronik(t, file, "apply", "--execute", "-f", "-")
	if code != 0 || strings.Contains(errs, "warning") {
		t.Errorf("a user that the file creates: code %d, %s", code, errs)
	}
}

func TestASubjectIsOneSuperUser(t *testing.T) {
	beside(t)
	single(t)
	converse(t,
		exchange{"acl mode trial --super-users ANONYMOUS,CN=ann,CN=bob", 1, "", "not clear"},
		exchange{"acl mode trial --super-users ANONYMOUS,CN=ops,OU=Platform,O=Example", 0, "", ""})
	answers(t, "config show brokers super.users", 0, "User:ANONYMOUS;User:CN=ops,OU=Platform,O=Example")
}

func TestAccessCommandsPrintJSON(t *testing.T) {
	beside(t)
	single(t, enforcingACLs)
	for _, c := range []struct{ command, want string }{
		{"user create ann", `"password"`},
		{"user create ann", `"ann"`},
		{"user create bob --from -", `"bob"`},
		{"acl allow ann read --topic t", `"User:ann"`},
		{"acl allow ann read --topic t", `"User:ann"`},
		{"acl remove ann", `"User:ann"`},
		{"acl remove ann --execute", `"User:ann"`},
		{"acl mode trial", `"trial"`},
		{"acl mode trial --execute", `"trial"`},
		{"quota set user:ann fetch=1KiB", "1024"},
		{"user delete ann", `"ann"`},
		{"user delete ann --execute", `"ann"`},
	} {
		_, out, errs := chronik(t, "hunter2", strings.Fields(c.command+" -o json")...)
		hasPassword := strings.Contains(out, `"password"`) || strings.Contains(out+errs, "hunter2")
		if !json.Valid([]byte(out)) || !strings.Contains(out, c.want) || hasPassword != (c.want == `"password"`) {
			t.Errorf("%s:\n%s%s", c.command, out, errs)
		}
	}
}

func TestAChangeDoesNotShowItsPassword(t *testing.T) {
	set, err := change.ParseSetPassword("ann", "hunter2")
	noErrors(t, err)
	encoded, err := json.Marshal(set)
	noErrors(t, err)

	if text := fmt.Sprintf("%s %+v %#v", encoded, set, set); strings.Contains(text, "hunter2") {
		t.Error(text)
	}
}

func TestPreviewsRefuseWhatOnlyASuperUserMayDo(t *testing.T) {
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = savedSecret(t, "admin:sesame")
	})
	logInAs(t, "admin", "sesame")
	must(t, "secret", "user", "create", "ops", "--from", "-")
	must(t, "", "acl", "allow", "ops", "alter", "--cluster")
	answers(t, "user delete admin", 1, "last super user")

	logInAs(t, "ops", "secret")
	answers(t, "user delete admin", 1, "Only a super user")
	answers(t, "user create admin", 1, "Only a super user")
	must(t, "", "acl", "allow", "ops", "read", "--topic", "t")
	must(t, "", "acl", "remove", "ops", "--topic", "t", "--execute")
}

func TestRevokingAnUnknownCertificateWarns(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, "", "cert", "ca")
	must(t, "", "cert", "client", "alice")

	for name, warns := range map[string]bool{"User:CN=alice": false, "alcie": true} {
		code, _, errs := chronik(t, "", "cert", "revoke", name)
		if code != 0 || strings.Contains(errs, "lists no certificate") != warns {
			t.Errorf("%s: code %d, %s", name, code, errs)
		}
	}

	revoked, err := os.ReadFile("ca/revoked")
	if err != nil || !strings.Contains(string(revoked), " CN=alice\n") {
		t.Errorf("%s, %v", revoked, err)
	}
}

func TestNamingOtherSuperUsersWarnsOfALockout(t *testing.T) {
	beside(t)
	single(t)
	for users, warns := range map[string]bool{"ops": true, "ops,ANONYMOUS": false} {
		_, _, errs := chronik(t, "", "acl", "mode", "trial", "--super-users", users, "--execute=false")
		if strings.Contains(errs, "are not among these super users") != warns {
			t.Errorf("%s: %s", users, errs)
		}
	}
}
