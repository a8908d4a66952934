package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// SetCompatibility sets the compatibility level of a subject, or the global one if Subject is empty.
type SetCompatibility struct{ Subject, Level string }

// defaultLevel removes a subject's own config.
const defaultLevel = "DEFAULT"

// levelRules explains the compatibility levels.
var levelRules = map[string]string{
	"BACKWARD":            "A new version must be able to read the records of the latest one. Upgrade consumers first.",
	"BACKWARD_TRANSITIVE": "A new version must be able to read all earlier ones' records. Upgrade consumers first.",
	"FORWARD":             "The latest version must be able to read the records of a new one. Upgrade producers first.",
	"FORWARD_TRANSITIVE":  "All earlier versions must be able to read a new one's records. Upgrade producers first.",
	"FULL":                "A new version and the latest one must be able to read each other's records.",
	"FULL_TRANSITIVE":     "A new version and all earlier ones must be able to read each other's records.",
	"NONE":                "New versions are not checked, so they can break consumers.",
}

// CompatibilityLevels returns the names of the levels.
func CompatibilityLevels() []string { return slices.Sorted(maps.Keys(levelRules)) }

// ParseSetCompatibility parses a level in any case. For a subject it may be "default".
func ParseSetCompatibility(subject, level string) (SetCompatibility, error) {
	s := SetCompatibility{subject, strings.ToUpper(level)}
	if levelRules[s.Level] == "" && (s.Level != defaultLevel || subject == "") {
		return s, fmt.Errorf("the level must be one of %s", strings.Join(CompatibilityLevels(), ", "))
	}
	return s, nil
}

// Plan implements Change.
func (s SetCompatibility) Plan(_ context.Context, c *client.Cluster) (*Plan, error) {
	var names []string
	if s.Subject != "" {
		names = []string{s.Subject}
	}
	flags := append([]string{"--set", strings.ToLower(s.Level)}, c.Schemas.Flags()...)

	p := &Plan{Command: commandOn("schema compatibility", names, flags...)}
	p.measure = func(ctx context.Context) { p.checkedInRegistry(s.measure(ctx, c.Schemas, p)) }
	p.execute = func(ctx context.Context) (Report, error) {
		path := client.SettingPath("config", s.Subject)
		if s.Level == defaultLevel {
			return Report{}, c.Schemas.Call(ctx, http.MethodDelete, path, nil, new(any))
		}
		config := map[string]string{"compatibility": s.Level}
		return Report{}, c.Schemas.Call(ctx, http.MethodPut, path, config, new(any))
	}
	return p, nil
}

func (s SetCompatibility) measure(ctx context.Context, api client.SchemaAPI, p *Plan) error {
	of := cmp.Or(s.Subject, "all subjects without a level of their own")
	from, err := api.Level(ctx, s.Subject)
	if err != nil {
		p.say("The compatibility of %s will change to %s.", of, s.Level)
		return err
	}

	to := s.Level
	if to == defaultLevel {
		if resolver.IsNotFound(api.Get(ctx, client.SettingPath("config", s.Subject), new(any))) {
			return errors.New("the subject already follows the default")
		}
		if to, err = api.Level(ctx, catalog.ContextOf(s.Subject)); err != nil {
			return err
		}
		p.say("The subject's own config will be removed, so it will follow the default.")
	}

	p.Basis = []string{from, to}
	p.say("The compatibility of %s will change from %s to %s.", of, from, to)
	p.say("%s Existing versions are not checked again.", levelRules[to])
	return checkWritable(ctx, api, s.Subject)
}

// checkWritable refuses a change of a subject whose mode is read-only.
func checkWritable(ctx context.Context, api client.SchemaAPI, subject string) error {
	var settings catalog.Settings
	if err := api.Get(ctx, client.SettingPath("mode", subject)+"?defaultToGlobal=true", &settings); err != nil {
		return err
	}
	if strings.HasPrefix(fmt.Sprint(settings[catalog.ModeField]), "READONLY") {
		return fmt.Errorf("%s is in read-only mode: set the mode READWRITE first", cmp.Or(subject, "the registry"))
	}
	return nil
}

// checkedInRegistry records the result of a plan's checks. A user may change a subject that he may not read.
func (p *Plan) checkedInRegistry(err error) {
	if refusal, ok := errors.AsType[*resolver.Error](err); ok && refusal.Status == http.StatusForbidden {
		p.Warnings = append(p.Warnings, "the effect is unknown, because "+refusal.Message)
		return
	}
	p.block(err)
}
