package tokengroups

import (
	"regexp"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestADirectorWithGroupsGetsDeadLetters(t *testing.T) {
	long.Test(t)
	c := start(t, 2)
	bob := attempt{c, t, c.nodes[0], c.token("bob", among(200)...)}
	bob.configure("g", "share.auto.offset.reset", "earliest")
	bob.configure("g", config.DeadLetterTopic, "open")
	bob.configure("g", config.DeadLetterCopy, "true")
	worker := attempt{c, t, c.nodes[1], c.token("ann", "payments")}
	at := worker.at.HTTPAddr()
	_, jobs, err := c.send("POST", at+"/groups/g/take?topic=pay&wait=30s", "application/json", worker.bearer, "")
	check(t, err)
	receipt := regexp.MustCompile(`"receipt":\s*("[^"]+")`).FindStringSubmatch(jobs)
	if receipt == nil {
		t.Fatalf("no job: %s", jobs)
	}
	if !worker.http("POST", at+"/groups/g/reject", "["+receipt[1]+"]", "results") ||
		!worker.http("GET", at+"/topics/open/records?from=start&wait=30s", "", "first-payment") {
		t.Error("the worker is denied")
	}
}
