package activity

import (
	"fmt"
	"testing"
	"time"
)

func usersOf(l *Ledger, now time.Time) map[string]UserTotals {
	all := map[string]UserTotals{}
	for _, u := range l.Users(now) {
		all[u.User] = u
	}
	return all
}

func producedBy(user string) *Request {
	r := produce("app", "a", "b")
	r.User = user
	return r
}

func TestAUsersTotalsOutliveConnectionsAndIntervals(t *testing.T) {
	var l Ledger
	now := time.Unix(1e9, 0)
	fetch := produce("app")
	fetch.Usage.Fetched("a", 9)
	fetch.Throttle = time.Second

	visit(&l, now, host, producedBy(""), producedBy("ann"), producedBy("bob"), fetch)
	now = now.Add(48 * time.Hour)
	visit(&l, now, host, producedBy("ann"))

	got := usersOf(&l, now)
	if len(got) != 2 || got["ann"] != (UserTotals{"ann", 3, 280, 9, time.Second}) || got["bob"].Produced != 140 {
		t.Errorf("%+v", got)
	}
}

func TestPassingUsersDoNotKeepOthersOutForGood(t *testing.T) {
	var l Ledger
	now := time.Unix(1e9, 0)
	steady, late := l.Connect(host, false), l.Connect(host, false)
	steady.Record(now, producedBy("steady"))
	for i := range 2 * maxUsers {
		visit(&l, now, host, producedBy(fmt.Sprint("passing-", i)))
	}
	late.Record(now, producedBy("late"))

	got := usersOf(&l, now)
	const others = maxUsers + 2
	if len(got) != maxUsers+1 || got[""].Requests != others {
		t.Fatalf("%d series, and the others have %+v", len(got), got[""])
	}

	now = now.Add(2 * time.Hour)
	steady.Record(now, producedBy("steady"))
	l.Users(now)
	late.Record(now, producedBy("late"))
	got = usersOf(&l, now)
	if len(got) != 3 || got["steady"].Requests != 2 || got["late"].Requests != 1 || got[""].Requests != others {
		t.Errorf("%+v", got)
	}
}
