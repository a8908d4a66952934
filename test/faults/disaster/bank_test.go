package disaster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// bank makes transfers in transactions. Each is a debit and a credit of the same amount, and some are aborted.
type bank struct{}

func (bank) setUp(c *cluster) {
	c.run("topic create debits -p 3")
	c.run("topic create credits -p 3")
}

func teller(ctx context.Context, c *cluster) *kgo.Client {
	return c.client(ctx, kgo.TransactionalID("teller"), kgo.TransactionTimeout(15*time.Second))
}

func (bank) work(ctx context.Context, c *cluster, l *ledger) {
	cl := teller(ctx, c)
	l.repeat(ctx, pace/5, func(n int, id string) error {
		commit := n%5 > 0
		if !commit {
			id += "-aborted"
		}
		if err := transfer(ctx, cl, id, 1+n%100, commit); err != nil {
			pause(ctx, time.Second)
			cl = teller(ctx, c) // It fences the old one, and aborts its transaction.
			return err
		}
		if !commit {
			return errors.New("aborted")
		}
		return nil
	})
}

func transfer(ctx context.Context, cl *kgo.Client, id string, amount int, commit bool) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	if err := cmp.Or(produce(ctx, cl, "debits", id, amount), produce(ctx, cl, "credits", id, amount)); err != nil {
		return err
	}
	return cl.EndTransaction(ctx, kgo.TransactionEndTry(commit))
}

func (bank) check(c *cluster, l *ledger, p promise) {
	// The teller's id must work again, and its next transaction ends the last one.
	ctx, cancel := context.WithCancel(c.bounded())
	defer cancel()
	c.until(func() error { return transfer(ctx, teller(ctx, c), "check-aborted", 1, false) })
	debits := l.checkKept(c, "debits", p)
	credits := l.checkKept(c, "credits", p)
	for _, side := range []map[string][]string{debits, credits} {
		for id, amounts := range side {
			torn := !slices.Equal(debits[id], credits[id])
			if strings.HasSuffix(id, "-aborted") || len(amounts) > 1 || torn && p.whole && l.owns(id) {
				c.t.Errorf("transfer %s has the debits %v and the credits %v", id, debits[id], credits[id])
			}
		}
	}
}
