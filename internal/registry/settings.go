package registry

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	transitive = "_TRANSITIVE"

	readWrite, importMode = "READWRITE", "IMPORT"
)

// setting is the config or the mode, with the values of its main field, and its error codes.
type setting struct {
	kind             string
	values           []string
	missing, invalid int
}

var (
	configs = setting{catalog.Config, strings.Fields("BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE NONE"), noConfig, badConfig}
	modes   = setting{catalog.Mode, []string{readWrite, "READONLY", catalog.OverrideMode, importMode}, noMode, badMode}
)

func modeOf(all *catalog.Catalog, subject string) string {
	return fmt.Sprint(all.InForce(catalog.Mode, subject)[catalog.ModeField])
}

func errReadOnly(subject string) error {
	return refuse(notPermitted, "the registry is read-only for %q: set the mode READWRITE first", subject)
}

func writable(all *catalog.Catalog, subject string) error {
	if mode := modeOf(all, subject); mode != readWrite && mode != importMode {
		return errReadOnly(subject)
	}
	return nil
}

func (s setting) get(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		if all.Settings(s.kind, c.subject) == nil && c.subject != c.context && !c.flag("defaultToGlobal") {
			return nil, refuse(s.missing, "the subject %q has no %s of its own", c.subject, strings.ToLower(s.kind))
		}
		return all.InForce(s.kind, c.subject), nil
	})
}

func (s setting) remove(c *call) (any, error) {
	return c.leader.write(func(all *catalog.Catalog) (_ any, _ []catalog.Record, err error) {
		if all.Settings(s.kind, c.subject) == nil && c.subject != c.context {
			err = c.errNoSubject()
		} else if s.kind == catalog.Config {
			err = writable(all, c.subject)
		}
		return all.InForce(s.kind, c.subject), all.Set(s.kind, c.subject, nil), err
	})
}

func (s setting) value(given any) (string, error) {
	value := strings.ToUpper(fmt.Sprint(given))
	if !slices.Contains(s.values, value) {
		return "", refuse(s.invalid, "%.40q is none of %s", value, strings.Join(s.values, ", "))
	}
	return value, nil
}

// put returns the records that set some fields, and keep the others.
func (s setting) put(all *catalog.Catalog, subject string, fields catalog.Settings) ([]catalog.Record, error) {
	have, next := all.Settings(s.kind, subject), catalog.Settings{}
	maps.Copy(next, have)
	maps.Copy(next, fields)
	records := all.Set(s.kind, subject, next)
	if have != nil { // a full registry must be able to leave the mode READONLY
		return records, nil
	}
	return records, room(all, records[0])
}

func putConfig(c *call) (_ any, err error) {
	var given catalog.Settings
	if err := c.decode(&given); err != nil {
		return nil, err
	}
	fields := catalog.Settings{}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		text, isText := given[name].(string)
		switch value := given[name]; {
		case value == nil:
		case name == "compatibility" || name == catalog.LevelField:
			fields[catalog.LevelField], err = configs.value(value)
			given[name] = fields[catalog.LevelField]
		case name == "normalize" && (value == true || value == false), name == "compatibilityGroup" && isText && len(text) <= maxNameInConfig:
			fields[name] = value
		case value != false && value != "":
			err = refuse(badConfig, "%.40q can't be set to this: a config has compatibility, normalize (true or false) and compatibilityGroup (a name)", name)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(fields) == 0 {
		return nil, refuse(badConfig, `the request sets nothing: send {"compatibility": "FULL"}, for example`)
	}
	return c.leader.write(func(all *catalog.Catalog) (any, []catalog.Record, error) {
		if err := writable(all, c.subject); err != nil {
			return nil, nil, err
		}
		records, err := configs.put(all, c.subject, fields)
		return given, records, err
	})
}

// maxNameInConfig bounds the name of a property in a config, in bytes.
const maxNameInConfig = 64

func putMode(c *call) (any, error) {
	var given struct{ Mode string }
	if err := c.decode(&given); err != nil {
		return nil, err
	}
	mode, err := modes.value(given.Mode)
	if err != nil {
		return nil, err
	}
	return c.leader.write(func(all *catalog.Catalog) (any, []catalog.Record, error) {
		if mode == importMode && modeOf(all, c.subject) != importMode && !c.flag("force") &&
			slices.ContainsFunc(all.Within(c.subject), func(s string) bool { return all.Latest(s) != nil }) {
			return nil, nil, refuse(notPermitted, "there are schemas already, so the mode IMPORT needs force=true")
		}
		fields := catalog.Settings{catalog.ModeField: mode}
		records, err := modes.put(all, c.subject, fields)
		return fields, records, err
	})
}
