package console

import (
	"cmp"
	"fmt"
	"html/template"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
)

func toAccess[C change.Change](C) template.URL { return "/access" }

// trimmed returns a field without the spaces around it. A name that has such spaces is typed in quotes.
func (r *request) trimmed(field string) string { return strings.TrimSpace(r.FormValue(field)) }

var modeForm = form[change.SetACLMode]{
	title: "Change the authorization mode", nav: "Access", button: "Change the mode",
	parse: func(r *request) (change.SetACLMode, error) { return change.ParseSetACLMode(r.FormValue("mode")) },
	back:  toAccess[change.SetACLMode],
}

var addACLForm = form[change.AddACLs]{
	title: "Add an ACL", nav: "Access", button: "Add the ACL",
	parse: func(r *request) (change.AddACLs, error) {
		in, err := aclInput(r)
		if err != nil {
			return change.AddACLs{}, err
		}
		return change.ParseAddACLs(in)
	},
	back: toAccess[change.AddACLs],
}

var removeACLForm = form[change.RemoveACLs]{
	title: "Remove an ACL", nav: "Access", button: "Remove the ACL",
	parse: func(r *request) (change.RemoveACLs, error) {
		in, err := aclInput(r)
		if err != nil {
			return change.RemoveACLs{}, err
		}
		acls, err := change.ParseACLs(in)
		return change.RemoveExactly(acls), err
	},
	back: toAccess[change.RemoveACLs],
}

func aclInput(r *request) (change.ACLInput, error) {
	in := change.ACLInput{Principal: r.trimmed("who"), Operations: r.FormValue("op"), Host: r.trimmed("host")}
	switch permission := cmp.Or(r.FormValue("permission"), "Allow"); permission {
	case "Allow":
		in.Permission = auth.Allow
	case "Deny":
		in.Permission = auth.Deny
	default:
		return in, fmt.Errorf("%q is neither Allow nor Deny", permission)
	}

	kind, err := auth.ParseResourceType(r.FormValue("kind"))
	if err != nil {
		return in, err
	}
	in.Resources, err = auth.ParseResources(kind, r.FormValue("name"))
	return in, err
}

var grantForm = form[change.AddACLs]{
	title: "Grant access", nav: "Access", button: "Add the ACLs",
	parse: func(r *request) (change.AddACLs, error) {
		return change.ParseGrant(r.FormValue("role"), r.trimmed("who"), r.trimmed("topic"), r.trimmed("group"),
			r.trimmed("transactional-id"))
	},
	back: toAccess[change.AddACLs],
}

var deleteUserForm = form[change.DeleteUsers]{
	title: "Delete a user", nav: "Access", button: "Delete the user",
	parse: func(r *request) (change.DeleteUsers, error) { return change.ParseDeleteUsers(r.FormValue("user")) },
	back:  toAccess[change.DeleteUsers],
	name:  func(d change.DeleteUsers) string { return printable.Name(strings.Join(d.Users, ",")) },
}

var quotaForm = form[change.SetQuotas]{
	title: "Change quotas", nav: "Access", button: "Change it",
	parse: func(r *request) (change.SetQuotas, error) {
		who, err := r.entity()
		if err != nil {
			return change.SetQuotas{}, err
		}

		var settings []string
		for _, kind := range client.QuotaKinds {
			if r.Form.Has(kind.Name) {
				settings = append(settings, kind.Name+"="+cmp.Or(r.trimmed(kind.Name), change.NoQuota))
			}
		}
		return change.ParseSetQuotas(who, settings...)
	},
	back: func(change.SetQuotas) template.URL { return "/quotas" },
}
