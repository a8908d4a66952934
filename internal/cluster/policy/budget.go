package policy

import (
	"math"
	"math/big"

	"github.com/chronik-go/chronik/internal/config"
)

// Usage is what the topics with a policy's prefix take of its budgets.
type Usage struct {
	Topics     int `json:"topics"`
	Partitions int `json:"partitions"`
	// Bytes is the sum of retention.bytes over the partitions, capped at the largest int64. It leaves out exempt topics,
	// and those without a limit.
	Bytes int64 `json:"bytes"`
	// Exempt counts the topics whose names exempt them from the byte budget and the rules on retention.
	Exempt int `json:"exempt_topics"`
}

// tally adds up topics. Its bytes are exact, because a few large limits would overflow an int64.
type tally struct {
	topics, partitions int
	// exempt counts the exempt topics.
	exempt int
	// budgeted counts the partitions of the topics that are not exempt.
	budgeted int
	bytes    big.Int
}

// cost is what one topic takes of the budgets. The zero value stands for a topic that does not exist.
type cost struct {
	partitions int
	exempt     bool
	// limit is the retention limit of each partition in bytes, or unlimited. It is 0 for an exempt topic.
	limit int64
}

// bytes returns the sum of the topic's limits, or 0 if it has none.
func (c cost) bytes() *big.Int {
	if c.limit == unlimited {
		return new(big.Int)
	}
	return new(big.Int).Mul(big.NewInt(c.limit), big.NewInt(int64(c.partitions)))
}

// add counts a topic if sign is 1, and stops counting it if sign is -1.
func (t *tally) add(c cost, sign int) {
	if c.partitions == 0 {
		return
	}

	t.topics += sign
	t.partitions += sign * c.partitions
	if c.exempt {
		t.exempt += sign
	} else {
		t.budgeted += sign * c.partitions
	}
	t.bytes.Add(&t.bytes, new(big.Int).Mul(c.bytes(), big.NewInt(int64(sign))))
}

func (t *tally) clone() *tally {
	c := &tally{topics: t.topics, partitions: t.partitions, exempt: t.exempt, budgeted: t.budgeted}
	c.bytes.Set(&t.bytes)
	return c
}

func (t *tally) usage() Usage {
	return Usage{Topics: t.topics, Partitions: t.partitions, Bytes: capped(&t.bytes), Exempt: t.exempt}
}

func capped(n *big.Int) int64 {
	if n.IsInt64() {
		return n.Int64()
	}
	return math.MaxInt64
}

func showBytes(n *big.Int) string { return config.FormatBytes(capped(n)) }

func (p *compiled) hasBudget() bool { return p.MaxPartitions > 0 || p.MaxBytes > 0 }

func (p *compiled) exceedsBytes(n *big.Int) bool {
	return p.MaxBytes > 0 && n.Cmp(big.NewInt(p.MaxBytes)) > 0
}

// checkBudgets returns a violation if a topic takes more than before, and the policy's budgets have no room for that.
// today includes before. first is the result of Set.firstLimit, or 0.
func (p *compiled) checkBudgets(topic string, today *tally, before, after cost, first int64) *Violation {
	added := after.partitions - before.partitions
	if p.MaxPartitions > 0 && added > 0 && today.partitions+added > p.MaxPartitions {
		return p.violation(topic, "max_partitions", "the budget is %d partitions, %d are in use, and the request adds %d",
			p.MaxPartitions, today.partitions, added)
	}

	if p.MaxBytes == 0 {
		return nil
	}
	if after.limit == unlimited && (before.limit != unlimited || added > 0) {
		return p.needsLimit(topic, today)
	}

	// A topic without a limit can always get its share or the default. A larger limit must fit, or it would use up other
	// teams' budget.
	granted := max(p.share(today), first)
	if before.limit == unlimited && added == 0 && after.limit <= granted {
		return nil
	}

	growth := new(big.Int).Sub(after.bytes(), before.bytes())
	if growth.Sign() <= 0 || !p.exceedsBytes(new(big.Int).Add(&today.bytes, growth)) {
		return nil
	}

	violation := p.violation(topic, "max_bytes", "the budget for retention.bytes times partitions is %s, %s are in use, and the request adds %s",
		config.FormatBytes(p.MaxBytes), showBytes(&today.bytes), showBytes(growth))
	if before.limit == unlimited {
		violation.Detail += "; a topic without a limit may take " + config.FormatBytes(granted) + " for each partition"
	}
	return violation
}

// needsLimit returns the violation of a topic whose size has no limit.
func (p *compiled) needsLimit(topic string, today *tally) *Violation {
	return p.violation(topic, "max_bytes", "the budget is %s, of which %s are in use, so the topic needs retention.bytes and a cleanup.policy with delete",
		config.FormatBytes(p.MaxBytes), showBytes(&today.bytes))
}

// share returns the retention.bytes with which all partitions would fit into the byte budget.
func (p *compiled) share(today *tally) int64 { return p.MaxBytes / int64(max(today.budgeted, 1)) }
