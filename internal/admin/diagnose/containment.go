package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// addContainment stores what a node reports about its budgets and groups.
func (n *Node) addContainment(resp *kmsg.DescribeLogDirsResponse) {
	n.containment, _ = adminapi.Get[adminapi.Containment](&resp.UnknownTags, adminapi.ContainmentTag)
}

// budgetText has the words for a budget.
type budgetText struct {
	what, items, advice string
	counts              bool // the budget is a number of items, not of bytes
}

const (
	groupAdvice = "Have the application reuse its group id, and delete the groups that it has left behind."
	idAdvice    = "Have the application reuse its transactional ids. Unused ones expire after transactional.id.expiration.ms."
	waitAdvice  = "Look for slow or offline partitions, for which transactions wait. chronik txn list shows the open transactions."
)

var budgetTexts = map[string]budgetText{
	adminapi.GroupMemory:          {what: "memory for groups", items: "groups", advice: groupAdvice},
	adminapi.GroupCount:           {what: "limit on groups", items: "groups", advice: groupAdvice, counts: true},
	adminapi.TransactionalIDs:     {what: "memory for transactional ids", items: "ids", advice: idAdvice},
	adminapi.TransactionalIDCount: {what: "limit on busy transactional ids", items: "ids", advice: waitAdvice, counts: true},
	adminapi.OpenTransactions:     {what: "memory for open transactions", items: "transactions", advice: waitAdvice},
	adminapi.ProducerMemory: {what: "memory for idempotent producers", items: "topics",
		advice: "Have the application reuse its producers. To free memory now, lower producer.id.expiration.ms."},
}

// plainName matches the names, with an optional * at the end, that are safe to put into a suggested command.
var plainName = regexp.MustCompile(`^\w[\w.:/@-]{0,198}\*?$`)

// checkBudgets reports each nearly full budget once, with the figures of the worst node. It is a fault only if clients fail.
func (o *Overview) checkBudgets(j *checker) {
	worst := map[string]adminapi.Budget{}
	nodes := map[string][]int32{}
	for _, n := range o.nodes {
		for _, b := range n.containment.Budgets {
			nodes[b.Name] = append(nodes[b.Name], n.ID)
			if isWorse(b, worst[b.Name]) {
				worst[b.Name] = b
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(worst)) {
		b := worst[name]
		text := cmp.Or(budgetTexts[name], budgetText{what: "budget " + name, items: "items", counts: true})
		what := fmt.Sprintf("the %s is %d%% full on %s", text.what, percentUsed(b), client.NodesNamed(nodes[name]))
		if b.Rejecting {
			what += ", and new ones are rejected"
		}

		do := suggestion{advice: text.advice}
		if text.advice == groupAdvice && plainName.MatchString(b.Holder) {
			do.advice += fmt.Sprintf(" This shows which would go: chronik group delete --match '%s' --empty-for 1m", b.Holder)
		}
		j.add(b.Rejecting, do, what+text.holderOf(b))
	}
}

func percentUsed(b adminapi.Budget) int64 { return b.Used * 100 / max(b.Limit, 1) }

func isWorse(a, b adminapi.Budget) bool {
	if a.Rejecting != b.Rejecting {
		return a.Rejecting
	}
	return percentUsed(a) > percentUsed(b)
}

// holderOf returns the clause about a budget's largest holder, or "".
func (t budgetText) holderOf(b adminapi.Budget) string {
	if b.HolderItems == 0 {
		return ""
	}

	clause := fmt.Sprintf("; the largest holder is %.200q", b.Holder)
	if b.HolderItems > 1 {
		clause += fmt.Sprintf(" (%d %s)", b.HolderItems, t.items)
	}
	if !t.counts {
		clause += fmt.Sprintf(", with %s of %s", client.Size(b.HolderUsed), client.Size(b.Limit))
	}
	return clause
}
