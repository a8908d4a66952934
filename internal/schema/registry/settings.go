package registry

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// These modes allow writes. The others are read-only.
const (
	readWrite  = "READWRITE"
	importMode = "IMPORT"
)

// maxGroupName bounds the name of the property in compatibilityGroup, in bytes.
const maxGroupName = 64

// setting describes the config or the mode. Each can be set for a subject, for a context, or
// globally.
type setting struct {
	kind        string   // catalog.Config or catalog.Mode
	noun        string   // what error messages call the setting's main field
	values      []string // the valid values of the main field
	missingCode int      // the error code for a subject without this setting
	invalidCode int      // the error code for an invalid value
}

var (
	configs = setting{
		kind: catalog.Config,
		noun: "compatibility level",
		values: []string{
			"BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE",
		},
		missingCode: noConfig,
		invalidCode: badConfig,
	}
	modes = setting{
		kind:        catalog.Mode,
		noun:        "mode",
		values:      []string{readWrite, "READONLY", catalog.OverrideMode, importMode},
		missingCode: noMode,
		invalidCode: badMode,
	}
)

// modeOf returns the mode that is in force for a subject.
func modeOf(all *catalog.Catalog, subject string) string {
	return fmt.Sprint(all.InForce(catalog.Mode, subject)[catalog.ModeField])
}

func errReadOnly(subject string) error {
	return refuse(notPermitted, "Subject %s is in read-only mode: set the mode READWRITE first", subject)
}

// checkWritable refuses to change a subject whose mode is read-only.
func checkWritable(all *catalog.Catalog, subject string) error {
	if mode := modeOf(all, subject); mode != readWrite && mode != importMode {
		return errReadOnly(subject)
	}
	return nil
}

// missing reports whether a subject has no setting of its own. The context of the request's path
// always has one, if only the default.
func (s setting) missing(all *catalog.Catalog, subject, context string) bool {
	return subject != context && all.Settings(s.kind, subject) == nil
}

func (s setting) get(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		if s.missing(all, c.subject, c.context) && !c.flag("defaultToGlobal") {
			return nil, refuse(s.missingCode, "Subject '%s' does not have subject-level %s configured",
				c.subject, strings.TrimSuffix(s.noun, " level"))
		}
		return all.InForce(s.kind, c.subject), nil
	})
}

func (s setting) remove(c *call) (any, error) {
	return c.leader.write(func(all *catalog.Catalog) (decision, error) {
		return s.decideRemoval(all, c.subject, c.context)
	})
}

// decideRemoval removes the setting of a subject. The result is what was in force until now. In a read-only mode the
// config can't be removed, but the mode can.
func (s setting) decideRemoval(all *catalog.Catalog, subject, context string) (decision, error) {
	if s.missing(all, subject, context) {
		return decision{}, errNoSubject(subject)
	}
	if s.kind == catalog.Config {
		if err := checkWritable(all, subject); err != nil {
			return decision{}, err
		}
	}
	return decision{result: all.InForce(s.kind, subject), records: all.Set(s.kind, subject, nil)}, nil
}

// parseValue returns a value for the main field in upper case.
func (s setting) parseValue(given any) (string, error) {
	value := strings.ToUpper(fmt.Sprint(given))
	if !slices.Contains(s.values, value) {
		return "", refuse(s.invalidCode, "Invalid %s. %.40q is none of %s", s.noun, value, strings.Join(s.values, ", "))
	}
	return value, nil
}

// update returns the records that set some fields, and keep the others.
func (s setting) update(all *catalog.Catalog, subject string, fields catalog.Settings) ([]catalog.Record, error) {
	stored := all.Settings(s.kind, subject)
	merged := catalog.Settings{}
	maps.Copy(merged, stored)
	maps.Copy(merged, fields)
	records := all.Set(s.kind, subject, merged)
	// Only a new setting needs capacity, because a full registry must be able to leave READONLY.
	if stored == nil {
		if err := checkCapacity(all, records[0]); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// requestedConfig reads the body of a request that changes a config.
func (c *call) requestedConfig() (configUpdate, error) {
	var given catalog.Settings
	if err := c.decodeBody(&given); err != nil {
		return configUpdate{}, err
	}
	return parseConfigUpdate(given)
}

func putConfig(c *call) (any, error) {
	update, err := c.requestedConfig()
	if err != nil {
		return nil, err
	}
	decide := func(all *catalog.Catalog) (decision, error) { return decideConfig(all, c.subject, update) }
	return c.leader.write(c.leader.may.withinShare(catalog.MaxBytes, decide))
}

// configUpdate is a valid request to change a config.
type configUpdate struct {
	fields catalog.Settings // to be stored
	echo   catalog.Settings // the answer: the request's body, with the level in upper case
}

// parseConfigUpdate checks the body of a request. Clients send null, false or "" for the fields
// that they do not set, so those values are accepted for unknown fields too.
func parseConfigUpdate(given catalog.Settings) (configUpdate, error) {
	update := configUpdate{fields: catalog.Settings{}, echo: maps.Clone(given)}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		value := given[name]
		switch {
		case value == nil:
		case name == "compatibility" || name == catalog.LevelField:
			level, err := configs.parseValue(value)
			if err != nil {
				return configUpdate{}, err
			}
			update.fields[catalog.LevelField] = level
			update.echo[name] = level
		case isValidOption(name, value):
			update.fields[name] = value
		case value != false && value != "":
			return configUpdate{}, refuse(badConfig, "%.40q can't be set to this: "+
				"a config has compatibility, normalize (true or false) and compatibilityGroup (a name)", name)
		}
	}
	if len(update.fields) == 0 {
		return configUpdate{}, refuse(badConfig, `the request sets nothing: send {"compatibility": "FULL"}, for example`)
	}
	return update, nil
}

// isValidOption reports whether a config has such a field beside its level, with such a value.
func isValidOption(name string, value any) bool {
	switch value := value.(type) {
	case bool:
		return name == "normalize"
	case string:
		return name == "compatibilityGroup" && len(value) <= maxGroupName
	}
	return false
}

// decideConfig changes the config of a subject, unless its mode is read-only.
func decideConfig(all *catalog.Catalog, subject string, update configUpdate) (decision, error) {
	if err := checkWritable(all, subject); err != nil {
		return decision{}, err
	}
	records, err := configs.update(all, subject, update.fields)
	if err != nil {
		return decision{}, err
	}
	return decision{result: update.echo, records: records}, nil
}

// requestedMode reads the body of a request that changes a mode.
func (c *call) requestedMode() (string, error) {
	var given struct{ Mode string }
	if err := c.decodeBody(&given); err != nil {
		return "", err
	}
	return modes.parseValue(given.Mode)
}

func putMode(c *call) (any, error) {
	mode, err := c.requestedMode()
	if err != nil {
		return nil, err
	}
	force := c.flag("force")
	return c.leader.write(func(all *catalog.Catalog) (decision, error) { return decideMode(all, c.subject, mode, force) })
}

// decideMode sets the mode of a subject or a context. If it has live versions, changing to IMPORT
// needs force.
func decideMode(all *catalog.Catalog, scope, mode string, force bool) (decision, error) {
	beginsImport := mode == importMode && modeOf(all, scope) != importMode
	if beginsImport && !force && hasLiveVersions(all, scope) {
		return decision{}, refuse(notPermitted, "Cannot import since found existing subjects: the mode IMPORT needs force=true")
	}
	fields := catalog.Settings{catalog.ModeField: mode}
	records, err := modes.update(all, scope, fields)
	if err != nil {
		return decision{}, err
	}
	return decision{result: fields, records: records}, nil
}

func hasLiveVersions(all *catalog.Catalog, scope string) bool {
	return slices.ContainsFunc(all.Within(scope), func(subject string) bool { return all.Latest(subject) != nil })
}
