package registry

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// The declarations of the routes that change something.
var (
	registers      = audit.Logs(audit.SchemaRegistered)
	deletes        = audit.Logs(audit.SchemaDeleted)
	changesSetting = audit.Logs(audit.SchemaSettingChanged)
)

// AuditDeclarations returns what each route writes to the audit log, by method and path.
func AuditDeclarations() map[string]audit.Declaration {
	all := map[string]audit.Declaration{}
	for _, r := range routes {
		all[r.pattern] = r.audit
	}
	return all
}

// logChange writes a client's request to the audit log if it has changed something, or may have. a and err are the
// results of askLeader. The client's own node calls it, so a forwarded request is logged once.
func (r *Registry) logChange(c *call, a *answer, err error) {
	e, ok := auditEntry(c, a, err)
	if !ok || r.cfg.Audit == nil {
		return
	}

	e.By = string(cmp.Or(c.Client.Principal, auth.Anonymous))
	e.Host = c.Client.Host
	r.cfg.Audit.Record(e)
}

// auditEntry describes a request for logChange. ok is false if there is nothing to log.
func auditEntry(c *call, a *answer, err error) (e audit.Entry, ok bool) {
	if len(c.route.audit.Events) == 0 || err != nil && !c.uncertain {
		return e, false
	}

	e.Event = c.route.audit.Events[0]
	e.Fields = []any{"subject", c.subject}
	var body []byte
	if err == nil {
		body = a.Body
	} else {
		e.Error = "no leader has confirmed it"
	}

	switch e.Event {
	case audit.SchemaRegistered:
		// Serializers register their schemas at each start, which usually changes nothing.
		if err == nil && !a.Wrote && !c.uncertain {
			return e, false
		}
		e.Fields = append(e.Fields, registeredFields(body)...)
	case audit.SchemaDeleted:
		e.Fields = append(e.Fields, "versions", deletedVersions(c, body), "permanent", c.flag("permanent"))
	case audit.SchemaSettingChanged:
		e.Fields = append(e.Fields, settingFields(c)...)
	}
	return e, true
}

// registeredFields returns the id and the version in the response to a registration, if there is one.
func registeredFields(body []byte) []any {
	var stored struct{ ID, Version int32 }
	if err := json.Unmarshal(body, &stored); err != nil {
		return nil
	}
	return []any{"id", stored.ID, "version", stored.Version}
}

// deletedVersions names the versions in the response to a deletion, or else those that the request names.
func deletedVersions(c *call, body []byte) string {
	switch {
	case len(body) > 0:
		return string(body)
	case c.version == 0:
		return "all"
	case c.version == latest:
		return "latest"
	}
	return string(catalog.Marshal(c.version))
}

// settingFields describes the change of a config or a mode. It has only the values that are stored, because the rest
// of the body is arbitrary text.
func settingFields(c *call) []any {
	name := "config"
	if c.route.needs == auth.Alter {
		name = "mode"
	}
	fields := []any{"setting", name}
	if c.Method == "DELETE" {
		return append(fields, "deleted", true)
	}

	// The leader rejects a request for which these functions fail.
	if name == "mode" {
		mode, _ := c.requestedMode()
		return append(fields, "mode", mode)
	}
	update, _ := c.requestedConfig()
	for _, field := range slices.Sorted(maps.Keys(update.fields)) {
		fields = append(fields, field, update.fields[field])
	}
	return fields
}
