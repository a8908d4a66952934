package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// SchemaAPI is a user's connection to the REST API of a schema registry.
type SchemaAPI struct {
	// Call sends a request, whose body may be nil, and decodes the answer. A refusal is a *resolver.Error.
	Call func(ctx context.Context, method, path string, body, result any) error
	// Addr is the registry's address for commands. It may be empty.
	Addr string
}

// Get is Call for a request that reads.
func (a SchemaAPI) Get(ctx context.Context, path string, result any) error {
	return a.Call(ctx, http.MethodGet, path, nil, result)
}

// Level returns the compatibility level in force for a subject, or the global one for "".
func (a SchemaAPI) Level(ctx context.Context, subject string) (string, error) {
	var config catalog.Settings
	err := a.Get(ctx, SettingPath("config", subject)+"?defaultToGlobal=true", &config)
	return fmt.Sprint(config[catalog.LevelField]), err
}

// Flags name this registry in a command. The default may be another cluster's.
func (a SchemaAPI) Flags() []string {
	if a.Addr == "" {
		return nil
	}
	return []string{"--registry", a.Addr}
}

// SettingPath returns the path of a subject's "config" or "mode", or of the global one for "".
func SettingPath(kind, subject string) string {
	return strings.TrimSuffix("/"+kind+"/"+url.PathEscape(subject), "/")
}
