package config

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// This file implements Kafka's built-in config providers (KIP-297, KIP-421, KIP-632, KIP-887, KIP-993). Its errors never
// contain a value.

// configProviders lists the providers that a file enables. The configs of each begin with it, a dot and its name.
const configProviders = "config.providers"

// The classes of Kafka's built-in providers.
const (
	envProvider       = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
	fileProvider      = "org.apache.kafka.common.config.provider.FileConfigProvider"
	directoryProvider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
)

// placeholderPattern matches ${provider:key} and ${provider:path:key}.
var placeholderPattern = regexp.MustCompile(`\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}`)

// HasPlaceholder reports whether a value refers to a config provider. DescribeConfigs shows such a value in place of the
// one in force, so tools can't know the latter.
func HasPlaceholder(value string) bool { return placeholderPattern.MatchString(value) }

// providers resolves the placeholders of one config file.
type providers struct {
	configs  map[string]string // configProviders, and the configs that begin with it
	environ  []string
	readFile func(string) ([]byte, error)
}

// resolve replaces all placeholders in a value, or returns why one of them has no value. As in Kafka, what a provider
// returns is not searched for further placeholders.
func (p providers) resolve(value string) (string, error) {
	var failure error
	resolved := placeholderPattern.ReplaceAllStringFunc(value, func(text string) string {
		parts := placeholderPattern.FindStringSubmatch(text)
		found, err := p.lookup(parts[1], parts[2], parts[3])
		failure = cmp.Or(failure, err)
		return found
	})
	if failure != nil {
		return "", failure
	}
	return strings.TrimSpace(resolved), nil
}

// lookup returns the value of one placeholder.
func (p providers) lookup(provider, path, key string) (string, error) {
	if !slices.Contains(SplitList(p.configs[configProviders]), provider) {
		return "", errors.New("the file does not list its provider in " + configProviders)
	}

	prefix := configProviders + "." + provider
	switch strings.TrimSpace(p.configs[prefix+".class"]) {
	case envProvider:
		return p.variable(prefix+".param.allowlist.pattern", path, key)
	case fileProvider:
		return p.property(prefix+".param.allowed.paths", path, key)
	case directoryProvider:
		return p.fileInDirectory(prefix+".param.allowed.paths", path, key)
	case "":
		return "", errors.New(prefix + ".class is missing")
	}
	return "", errors.New(prefix + ".class is not Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider")
}

// variable returns an environment variable. allowlist names the config with the pattern of the allowed variables.
func (p providers) variable(allowlist, path, name string) (string, error) {
	if path != "" {
		return "", errors.New("an environment variable has no path")
	}
	if pattern, limited := p.configs[allowlist]; limited {
		allowed, err := regexp.MatchString("^(?:"+pattern+")$", name)
		if err != nil {
			return "", fmt.Errorf("%s: %w", allowlist, err)
		}
		if !allowed {
			return "", fmt.Errorf("%s does not match %s", allowlist, name)
		}
	}

	for _, entry := range p.environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value, nil
		}
	}
	return "", fmt.Errorf("the environment variable %s is not set", name)
}

// property returns a value from a properties file. allowlist names the config with the allowed paths.
func (p providers) property(allowlist, path, key string) (string, error) {
	raw, err := p.read(allowlist, path)
	if err != nil {
		return "", err
	}
	values, err := ClientProperties(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}

	value, ok := values[key]
	if !ok {
		return "", fmt.Errorf("%s lacks the key %s", path, key)
	}
	return value, nil
}

// fileInDirectory returns the text of a file. allowlist names the config with the allowed paths.
func (p providers) fileInDirectory(allowlist, dir, name string) (string, error) {
	if dir == "" || filepath.Base(name) != name {
		return "", errors.New("it must name a directory, a colon, and a file in that directory")
	}

	path := filepath.Join(dir, name)
	raw, err := p.read(allowlist, path)
	if err != nil {
		return "", err
	}
	text, err := charset.Text(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// read returns a file, if the config allowlist is empty or lists the file or a directory above it.
func (p providers) read(allowlist, path string) ([]byte, error) {
	if path == "" {
		return nil, errors.New("it must name a file, a colon, and a key")
	}

	covers := func(allowed string) bool {
		rest, err := filepath.Rel(allowed, path)
		return err == nil && filepath.IsLocal(rest)
	}
	allowed := SplitList(p.configs[allowlist])
	if len(allowed) > 0 && !slices.ContainsFunc(allowed, covers) {
		return nil, fmt.Errorf("%s is outside %s", path, allowlist)
	}
	return p.readFile(path)
}
