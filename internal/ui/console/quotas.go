package console

import (
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
)

type quotasPage struct {
	pager
	Kinds  []client.QuotaKind
	Quotas []quotaRow
}

type quotaRow struct {
	Who    string
	Edit   string   // the URL of the page that changes them
	Limits []string // in the order of client.QuotaKinds
}

// quotas lists the quotas of clients.
func quotas(r *request) (view, error) {
	all, err := r.Quotas(r.ctx, nil)
	if err != nil || wantsJSON(r.Request) {
		return view{Data: all}, err
	}
	shown, pages := paged(r, all, func(q client.Quota) string { return entityName(q.Who) })
	p := quotasPage{pager: pages, Kinds: client.QuotaKinds}
	for _, q := range shown {
		row := quotaRow{Who: entityName(q.Who), Edit: string(path("/quota", "who", q.Who.String()))}
		for _, k := range client.QuotaKinds {
			row.Limits = append(row.Limits, perSecond(q, k))
		}
		p.Quotas = append(p.Quotas, row)
	}
	return view{Title: "Quotas", Nav: "Access", Data: p}, nil
}

// entityName says in words whose quota it is.
func entityName(e client.Entity) string {
	var parts []string
	for _, t := range [][2]string{{"user", "user"}, {"client-id", "client"}, {"ip", "address"}} {
		if name, ok := e[t[0]]; ok && name == nil {
			parts = append(parts, "every other "+t[1])
		} else if ok {
			parts = append(parts, t[1]+" "+e.Typed(t[0]))
		}
	}
	return strings.Join(parts, ", ")
}

// perSecond writes a quota with its unit.
func perSecond(q client.Quota, k client.QuotaKind) string {
	v, ok := q.Limits[k.Key]
	switch {
	case !ok:
		return ""
	case strings.HasSuffix(k.Key, "_percentage"):
		return k.Format(v) + "%"
	}
	return k.Format(v) + "/s"
}

// limitOf writes a quota as users type it. It is empty if there is none.
func limitOf(q client.Quota, k client.QuotaKind) string {
	if v, ok := q.Limits[k.Key]; ok {
		return k.Format(v)
	}
	return ""
}

// entity returns the entity whose quotas a request is about: the parameter who, or the fields of the form in which
// users type names.
func (r *request) entity() (client.Entity, error) {
	if who := r.FormValue("who"); who != "" {
		return client.ParseEntity(who)
	}

	names := map[string]string{}
	for _, kind := range client.EntityTypes {
		if name := r.trimmed(kind); name != "" {
			names[kind] = name
		}
	}
	return client.NewEntity(names)
}

type quotaPage struct {
	Who, Form string
	Limits    []quotaField
}

type quotaField struct {
	client.QuotaKind
	Now string
}

// quota asks for new quotas of an entity.
func quota(r *request) (view, error) {
	who, err := r.entity()
	if err != nil {
		return view{}, failure{http.StatusBadRequest, err}
	}
	stored, err := r.Quotas(r.ctx, who)
	if err != nil {
		return view{}, err
	}

	var now client.Quota
	if len(stored) == 1 {
		now = stored[0]
	}
	p := quotaPage{Who: entityName(who), Form: who.String()}
	for _, k := range who.Kinds() {
		p.Limits = append(p.Limits, quotaField{k, limitOf(now, k)})
	}
	return view{Title: "Quotas", Nav: "Access", Data: p}, nil
}
