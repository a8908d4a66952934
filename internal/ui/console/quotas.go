package console

import (
	"encoding/json"
	"fmt"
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
		row := quotaRow{Who: entityName(q.Who), Edit: string(path("/quota", "who", asJSON(q.Who)))}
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
			parts = append(parts, t[1]+" "+*name)
		}
	}
	return strings.Join(parts, ", ")
}

// perSecond writes a quota for a table, where a few digits are enough.
func perSecond(q client.Quota, k client.QuotaKind) string {
	v, ok := q.Limits[k.Key]
	switch {
	case !ok:
		return ""
	case strings.HasSuffix(k.Key, "_byte_rate"):
		return size(int64(v)) + "/s"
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

func asJSON(v any) string {
	b, _ := json.Marshal(v) // strings and numbers always marshal
	return string(b)
}

// entity returns the entity whose quotas a request is about: the parameter who, or the fields of
// the form in which users type names.
func (r *request) entity() (client.Entity, error) {
	who := client.Entity{}
	if text := r.FormValue("who"); text != "" {
		if err := json.Unmarshal([]byte(text), &who); err != nil {
			return nil, badRequest("this page's URL is malformed")
		}
	}
	for _, kind := range []string{"user", "client-id", "ip"} {
		if name := strings.TrimSpace(r.FormValue(kind)); name == "*" {
			who[kind] = nil
		} else if name != "" {
			who[kind] = &name
		}
	}
	_, ip := who["ip"]
	if len(who) == 0 || ip && len(who) > 1 {
		return nil, badRequest("a quota is for a user, a client id, both, or an IP address: give one of these")
	}
	return who, nil
}

// quotaNow returns the entity of a request with its present quotas, and the kinds of quotas that it
// can have.
func (r *request) quotaNow() (now client.Quota, kinds []client.QuotaKind, err error) {
	who, err := r.entity()
	if err != nil {
		return now, nil, err
	}
	all, err := r.Quotas(r.ctx, who)
	if err != nil {
		return now, nil, err
	}
	if now.Who = who; len(all) == 1 {
		now = all[0]
	}
	_, ip := who["ip"]
	for _, k := range client.QuotaKinds {
		if ip == (k.Key == client.ConnectionQuota) {
			kinds = append(kinds, k)
		}
	}
	return now, kinds, nil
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
	now, kinds, err := r.quotaNow()
	if err != nil {
		return view{}, err
	}
	p := quotaPage{Who: entityName(now.Who), Form: asJSON(now.Who)}
	for _, k := range kinds {
		p.Limits = append(p.Limits, quotaField{k, limitOf(now, k)})
	}
	return view{Title: "Quotas", Nav: "Access", Data: p}, nil
}

// planQuota previews a quota change.
func planQuota(r *request) (view, error) {
	now, kinds, err := r.quotaNow()
	if err != nil {
		return view{}, err
	}
	p := plan{What: "The quotas of " + visible(entityName(now.Who)) + " on each node will change.",
		Head: []string{"Quota", "Now", "Then"}, Button: "Change it", Back: "/quotas",
		Command: "chronik quota set " + quote(now.Who.String())}
	change := map[string]*float64{}
	for _, k := range kinds {
		old, typed := limitOf(now, k), strings.TrimSpace(r.FormValue(k.Name))
		then := "none"
		if typed == old || !r.Form.Has(k.Name) {
			continue
		}
		if change[k.Key] = nil; typed != "" {
			v, err := r.ParseQuota(k, typed)
			if err != nil {
				return view{}, failure{400, err}
			}
			change[k.Key], then = &v, k.Format(v)
		}
		p.Rows = append(p.Rows, []string{k.Name + ", " + k.Unit, orNone(old), then})
		p.Command += fmt.Sprintf(" %s=%s", k.Name, then)
	}
	p.Fields = [][2]string{{"who", asJSON(now.Who)}, {"seen", seen(now)}, {"change", asJSON(change)}}
	if len(change) == 0 {
		p.Blocked, p.Command = "The quotas already have these values.", ""
	}
	return confirmView("Change quotas", "Access", p), nil
}

func orNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// setQuota makes the change that planQuota has shown.
func setQuota(r *request) (string, error) {
	var change map[string]*float64
	if err := json.Unmarshal([]byte(r.PostFormValue("change")), &change); err != nil || len(change) == 0 {
		return "", errDamaged
	}
	now, _, err := r.quotaNow()
	if err != nil {
		return "", err
	}
	if seen(now) != r.PostFormValue("seen") {
		return "", errChanged
	}
	return "/quotas", r.SetQuotas(r.ctx, now.Who, change)
}
