package registry

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

func TestOneUserDoesNotFillTheRegistry(t *testing.T) {
	const capacity = 40_000
	for _, deletes := range []bool{false, true} { // The records of deleted ids stay.
		all := catalog.New()
		for _, user := range []string{"red", "blue"} {
			own := auth.Resource{Type: auth.Topic, Name: aclPrefix + user, Pattern: auth.Prefixed}
			acl := auth.ACL{Resource: own, Principal: auth.User(user), Host: auth.Wildcard, Operation: auth.Write, Permission: auth.Allow}
			may := Permissions{Policy: &auth.Policy{ACLs: new(auth.ACLs).With([]auth.ACL{acl}, nil)}, Identity: acl.Principal.Alone()}
			before := all.Bytes()
			for i := range 1000 {
				subject := fmt.Sprint(user, i)
				add := func(all *catalog.Catalog) (decision, error) {
					return decideAddition(all, stored(subject, 0, 0, subject), 0)
				}
				d, err := may.withinShare(capacity, add)(all)
				if err != nil {
					wantCode(t, err, notPermitted)
					break
				}
				apply(t, all, d.records)
				if deletes {
					apply(t, all, all.Remove(all.Versions(subject)))
				}
			}
			if percent := 100 * (all.Bytes() - before) / (capacity - before); percent < 70 || percent > 75 {
				t.Errorf("%s has got %d %% of the free space (deletes: %v)", user, percent, deletes)
			}
		}
	}
}

func TestAUserWithManyRequestsDelaysAnotherByOneTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := Turns{Clock: clock.System{}, Total: 1, PerUser: 1}
		served := make(chan string)
		impatient, giveUp := context.WithCancel(t.Context())
		for _, user := range []string{"a", "a", "gone", "a", "b"} {
			ctx := t.Context()
			if user == "gone" {
				ctx = impatient
			}
			go func() {
				if end, err := turns.Take(ctx, user); err == nil {
					served <- user
					end()
				}
			}()
			synctest.Wait()
		}
		giveUp()
		synctest.Wait()
		order := <-served + <-served + <-served + <-served
		synctest.Wait()
		if order != "abaa" || len(turns.queues) > 0 {
			t.Errorf("served %s, and left %v", order, turns.queues)
		}
	})
}
