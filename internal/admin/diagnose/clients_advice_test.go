package diagnose

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestANoteNamesTheClientAndTheFix(t *testing.T) {
	for _, test := range []struct {
		kind          adminapi.MistakeKind
		user, id, fix string
	}{
		{adminapi.RequestFlood, "ann", "app", "chronik quota set user:ann,client:app requests=5%"},
		{adminapi.RequestFlood, "ann", "app-*", "set user:ann "},
		{adminapi.RequestFlood, "ANONYMOUS", "$(id)", "set 'client:$(id)' "},
		{adminapi.RequestFlood, "ANONYMOUS", "a\x1b[2J", "set 'client:*' "},
		{adminapi.RequestFlood, "ann", "x,user:bob", "set user:ann "},
		{adminapi.ProducerChurn, "ann", "producer-*", "Create one producer"},
		{adminapi.ConnectionChurn, "ann", "app", "set ip:10.0.0.1 connections=5"},
		{adminapi.ConnectionChurn, "", "app", "credentials"},
		{adminapi.GroupChurn, "ann", "app", "group.id"},
		{adminapi.TransactionalIDChurn, "ann", "app", "transactional.id"},
	} {
		name := adminapi.ClientName{User: test.user, ClientID: test.id, Address: "10.0.0.1"}
		o := &Overview{careless: []adminapi.Client{{ClientName: name, Mistake: &adminapi.Mistake{Kind: test.kind}}}}
		j := &checker{}
		o.checkCarelessClients(j)

		note := j.found[0]
		if note.Bad || !strings.Contains(note.What, client.Escaped(test.id)) || !strings.Contains(note.Do, test.fix) {
			t.Errorf("%+v gives %+v", test, note)
		}
	}
}
