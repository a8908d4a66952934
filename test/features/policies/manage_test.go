package policies

import (
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// fails checks that a command has failed with all parts in its output.
func fails(t *testing.T, output string, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("the command has succeeded:\n%s", output)
	}
	contains(t, output, parts...)
}

func TestExistingTopicsAreListedAndCanBeBroughtToComply(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.old -p 2 -c retention.ms=-1")
	c.must("policy set payments. --owner team-payments --description Cards --max retention.ms=30d --max-bytes 2GiB --protect retention")
	c.write("payments.old")

	contains(t, c.must("policy list"), "payments. team-payments 1 2 ")
	contains(t, c.must("cluster status"), `the topic policy for "payments." is broken by 1 of its topics`)
	contains(t, c.page("/metrics"), `chronik_policy_violations{owner="team-payments",prefix="payments."} 2`,
		`chronik_policy_topic_info{description="Cards",owner="team-payments",prefix="payments.",topic="payments.old"} 1`)
	output, err := c.asMember("policy", "describe", "payments.")
	check(t, err)
	contains(t, output, "payments.old bounds retention.ms must be at most 30d, not unlimited", "payments.old max_bytes")

	// The budget does not lift the protection, so an administrator has to say how far the size may fall.
	output, err = c.asMember("topic", "alter", "payments.old", "--set", "retention.bytes=1GiB", "--execute")
	fails(t, output, err, "protected from a reduction", "once an administrator has set one")
	c.must("policy set payments. --max retention.bytes=1GiB")

	for _, closer := range []string{"retention.ms=90d", "retention.ms=30d", "retention.bytes=1GiB"} {
		_, err := c.asMember("topic", "alter", "payments.old", "--set", closer, "--execute")
		check(t, err)
	}
	if status := c.must("cluster status"); strings.Contains(status, "topic policy") {
		t.Errorf("the topic complies, and the status has:\n%s", status)
	}
}

func TestOnlyAdministratorsChangePoliciesAndAreLogged(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "audit.log")
	c := start(t, 1, func(cfg *config.Node) { cfg.AuditLog = log })
	c.must("policy set payments. --max-partitions 5 --max retention.ms=30d")
	c.must("policy set secrets. --owner spies")

	for _, line := range []string{"policy set payments. --max-partitions 500", "policy set payments.mine", "policy delete payments."} {
		output, err := c.asMember(strings.Fields(line)...)
		fails(t, output, err, "alter on the cluster")
	}
	for _, line := range []string{"policy list", "policy list --topic secrets.plans"} {
		if output, err := c.asMember(strings.Fields(line)...); err != nil || strings.Contains(output, "spies") {
			t.Errorf("%s: %v\n%s", line, err, output)
		}
	}

	changed := c.must("policy set payments. --max retention.ms= --owner ann")
	if contains(t, changed, "owner ann", "max-partitions 5"); strings.Contains(changed, "30d") {
		t.Errorf("the bound was not removed:\n%s", changed)
	}
	plan, err := c.chronik("policy", "delete", "payments.")
	fails(t, plan, err, "would be deleted")
	c.must("policy delete payments. --execute")

	entries, err := os.ReadFile(log)
	check(t, err)
	for event, want := range map[string]int{"a topic policy was set": 3, "a topic policy was deleted": 1} {
		if got := regexp.MustCompile(event+`.*User:ANONYMOUS.*127\.0\.0\.1`).FindAll(entries, -1); len(got) != want {
			t.Errorf("%d entries say %q, want %d:\n%s", len(got), event, want, entries)
		}
	}
}

func TestMistakesSayWhatToDo(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	for line, want := range map[string]string{
		"policy set payments.*":                    "without a wildcard",
		"policy set a --max retention.ms":          "CONFIG=VALUE",
		"policy set a --max retention.sm=1d":       "Unknown topic config name",
		"policy set a --max-bytes much":            "such as 500GiB",
		"policy set a --max-partitions 0":          "an empty value sets no limit",
		"policy set a --protect everything":        "protect takes deletion",
		"policy set a --allow compression.type=xz": "must be one of",
		"policy describe a":                        "chronik policy list",
		"policy delete a":                          "there is no policy",
	} {
		output, err := c.chronik(strings.Fields(line)...)
		fails(t, output, err, want)
	}

	output, err := c.chronik("apply", "-f", c.file(`policies:
  - owner: nobody
  - {prefix: a, max_bytes: much}
  - {prefix: b, bounds: {retention.ms: {most: 1d}}}
  - {prefix: c, bounds: {retention.ms: {max: 1d}}, defaults: {retention.ms: 2d}}
  - {prefix: c}`))
	fails(t, output, err, ":2: the policy needs a prefix", `:3: "much" is not a size`, `:4: unknown key "most"`,
		":5: the default retention.ms=2d is outside its bound", ":6: the policy for c is defined already")
}

var hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)">`)

// confirmation returns the form of a page that previews a change.
func confirmation(page string) url.Values {
	form := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(page, -1) {
		form.Set(field[1], html.UnescapeString(field[2]))
	}
	return form
}

func TestTheConsoleManagesPoliciesAndShowsTheOwner(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.cards")
	c.must("policy set payments. --min retention.ms=1h --exempt old")
	contains(t, c.page("/policy/edit?prefix=payments."), ">retention.ms=1h</textarea>")

	typed := url.Values{
		"prefix": {"payments."}, "owner": {"<b>team</b>"}, "description": {"Card payments"}, "max-partitions": {"9"},
		"max": {"retention.ms=1d\r\nsegment.ms=7d\r\n"},
	}
	preview := c.page("/policy/change?" + typed.Encode())
	contains(t, html.UnescapeString(preview), "--max-partitions 9 --min retention.ms= --max retention.ms=1d --max segment.ms=7d --exempt ''")

	status, page := c.post("/policy/change", confirmation(preview))
	if status != http.StatusOK {
		t.Fatalf("status %d:\n%s", status, page)
	}
	contains(t, page, "retention.ms must be at most 1d, not 7d", "1 of 9 partitions")
	contains(t, c.page("/policies"), "&lt;b&gt;team&lt;/b&gt;", "1 of 9")
	contains(t, c.page("/topic/partitions?name="+cards), "Owner: &lt;b&gt;team&lt;/b&gt; · Card payments")

	outdated := confirmation(preview)
	outdated.Del("once") // The same form again would count as a double click.
	if status, _ := c.post("/policy/change", outdated); status != http.StatusConflict {
		t.Errorf("an outdated form got the status %d", status)
	}
	_, page = c.post("/policy/delete", confirmation(c.page("/policy/delete?prefix=payments.")))
	contains(t, page, "There is no policy")
}

// The manual makes an exception with an empty policy for a longer prefix. That must not reject what was allowed before.
func TestAnExceptionDoesNotBreakStreamsOrAutomaticCreation(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.apply(strings.Replace(manualsExample(t), "min_replication_factor: 3", "min_replication_factor: 1", 1))
	c.must("topic create payments.legacy-app-one-changelog -p 1 -c cleanup.policy=compact")
	c.must("topic create payments.legacy.one -p 1")

	c.must("policy set payments.legacy")
	for _, line := range []string{
		"topic create payments.legacy-app-two-changelog -p 1 -c cleanup.policy=compact",
		"topic create payments.legacy.two -p 1",
	} {
		if _, err := c.asMember(strings.Fields(line)...); err != nil {
			t.Error(err)
		}
	}
}

func TestTheStatusNamesNoHiddenTopic(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.apply("acls: [{principal: ann, allow: describe, cluster: true}]")
	c.must("topic create hr.layoffs -p 1 -c retention.ms=-1")
	c.must("policy set hr. --max retention.ms=30d")

	for _, line := range []string{"topic list", "policy describe hr.", "cluster status"} {
		if output, _ := c.asMember(strings.Fields(line)...); strings.Contains(output, "hr.layoffs") {
			t.Errorf("%s names a topic that ann may not describe:\n%s", line, output)
		}
	}
}

func TestAnOldTopicCanTakeTheExamplesDefaultAndExemptTopicsAreCounted(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.old -p 2")
	c.must("topic create payments.hoard-changelog -p 1")
	c.apply(manualsExample(t))

	output, err := c.asMember("topic", "alter", "payments.old", "--set", "retention.bytes=1MiB", "--execute")
	fails(t, output, err, "it may fall to 1GiB")
	_, err = c.asMember("topic", "alter", "payments.old", "--set", "retention.bytes=1GiB", "--execute")
	check(t, err)

	contains(t, c.must("policy describe payments."), "topics 2 exempt topics 1")
	contains(t, c.page("/policy?prefix=payments."), "2 topics (1 exempt)")
}

func TestAPolicyThatRejectsEveryPlainCreationCausesAWarning(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	contains(t, c.must("policy set a --max retention.ms=1d"), "warning: a new topic is rejected", "at most 1d, not 7d")
	planned, err := c.chronik("apply", "-f", c.file("policies: [{prefix: b, min_replication_factor: 3}]"))
	fails(t, planned, err, "warning: policy b: no topic can be created", "nothing was changed")
	contains(t, c.page("/policy/change?prefix=c&max-bytes=1GiB"), "a new topic is rejected", "needs retention.bytes")

	c.must("policy set c --max-bytes 1GiB")
	contains(t, c.page("/topics"), `name="size"`)
	for name, compact := range map[string]string{"c.plain": "", "c.table": "1"} {
		status, page := c.post("/topics", url.Values{"name": {name}, "partitions": {"1"}, "size": {"1MiB"}, "compact": {compact}})
		if status != http.StatusOK || c.effectiveConfig(name, "retention.bytes") != "1048576" {
			t.Errorf("%s: status %d:\n%s", name, status, page)
		}
	}
	if got := c.effectiveConfig("c.table", "retention.ms"); got != "-1" {
		t.Errorf("the compacted topic has retention.ms=%s", got)
	}
}

func TestProduceNamesThePolicyThatRejectsItsTopic(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("policy set payments. --name-pattern payments.[a-z]+")

	output, err := c.asMember("produce", "payments.auto_bad", "--file", c.file("x\n"))
	fails(t, output, err, `the rule name_pattern of the policy for "payments."`)
}

func TestTheManualsExampleAllowsDebeziumsTopics(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.apply(manualsExample(t))

	c.must("topic create payments.public.order_items")
	c.must("topic create payments.schema-history -p 1 -c cleanup.policy=delete -c retention.ms=9223372036854775807 -c retention.bytes=-1")
}

// MirrorMaker begins these names with the source's alias, like those of the topics that it copies.
func TestTheManualsExampleAllowsMirrorMakersTopics(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.apply(manualsExample(t))

	c.must("topic create payments.checkpoints.internal -p 1 -c cleanup.policy=compact")
	c.must("topic create payments.heartbeats -p 1 -c cleanup.policy=compact")
}
