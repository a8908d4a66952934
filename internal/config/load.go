package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/pflag"
)

// Flags registers the flags of a node, and --config for a file, on fs. A bad value does not end the
// parsing: Validate reports it together with everything else that is wrong.
func Flags(fs *pflag.FlagSet, n *Node) {
	for _, s := range settings() {
		f := fs.VarPF(&flagValue{n: n, s: s}, s.name, "", s.usage+" ("+s.env()+")")
		if s.kind == "" {
			f.NoOptDefVal = "true"
		}
	}
	fs.String(configFlag, "", configUsage+" ("+envPrefix+"CONFIG)")
}

const (
	configFlag  = "config"
	configUsage = "a file with these settings: TOML whose keys are the flags' names, or a server.properties of Kafka's"
)

type flagValue struct {
	n     *Node
	s     setting
	given bool
}

func (f *flagValue) String() string {
	if f.n == nil {
		return ""
	}
	return f.s.get(f.n)
}

func (f *flagValue) Set(v string) error {
	if f.given && f.s.join != nil {
		v = f.s.join(f.s.get(f.n), v)
	}
	f.given = true
	f.n.apply(f.s, v, "")
	return nil
}

func (f *flagValue) Type() string {
	if f.s.kind == "" {
		return "bool" // so that pflag prints no value for it
	}
	return f.s.kind
}

// apply sets one setting. If the value can't be read, it adds a problem that names the value's
// origin.
func (n *Node) apply(s setting, value, origin string) {
	if n.given == nil {
		n.given, n.origins = map[string]bool{}, map[string]string{}
	}
	n.given[s.name] = true
	n.origins[s.name] = origin
	if err := s.set(n, value); err != nil {
		text := err.Error()
		if origin != "" {
			text += " (from " + origin + ")"
		}
		n.problems = append(n.problems, Problem{Flag: s.name, Text: text})
	} else if s.kind == "bytes" {
		n.understood("--"+s.name, value)
	}
}

// understood records for Sizes how a size with an ambiguous unit was read.
func (n *Node) understood(name, typed string) {
	if said := SayBytes(typed); said != "" {
		n.sizes = append(n.sizes, name+": "+said)
	}
}

// Sizes returns a line for the log about each size whose unit is ambiguous, such as 1GB.
func (n *Node) Sizes() []string { return n.sizes }

// setBroker sets a broker config. A value may be written as people type it.
func (n *Node) setBroker(name, value string) {
	if n.Kafka == nil {
		n.Kafka = map[string]string{}
	}
	n.Kafka[name] = value
	d, ok := Brokers.Lookup(name)
	if !ok {
		return
	}
	if plain, err := d.FromTyped(value); err == nil && plain != value { // Validate reports an error
		n.Kafka[name] = plain
		if unit, counts := d.unit(); counts && unit == 0 {
			n.understood(name, value)
		}
	}
}

// asFlags are the broker configs that take the same values as their flags.
var asFlags = []string{"num.partitions", "default.replication.factor", "auto.create.topics.enable", "broker.rack", "socket.request.max.bytes", "max.connections", "max.connections.per.ip"}

// SetKafka sets a broker config by Kafka's name, for programs that embed a node and have no flags.
// A config in asFlags has the effect of its flag. Validate reports bad names and values.
func (n *Node) SetKafka(name, value string) {
	if slices.Contains(asFlags, name) {
		for _, s := range settings() {
			if s.name == ownFlags[name] {
				n.apply(s, value, "")
			}
		}
		return
	}
	n.setBroker(name, value)
}

// Load completes the configuration of a node whose flags were parsed on fs: from the environment
// (environ is os.Environ()), then from the file that --config or CHRONIK_CONFIG names, which
// readFile (os.ReadFile) reads. A flag wins over a variable, and a variable over the file.
//
// The error says why the file can't be read or understood; the rest has been read then, for Unread.
// Validate reports bad values and unknown keys. The warnings are for the log: they name variables
// that begin with CHRONIK_ and are not settings. These are not errors, because Kubernetes sets such
// variables for a service named chronik.
func Load(n *Node, fs *pflag.FlagSet, environ []string, readFile func(string) ([]byte, error)) (warnings []string, err error) {
	env := make(map[string]string)
	for _, e := range environ {
		if k, v, ok := strings.Cut(e, "="); ok && strings.HasPrefix(k, envPrefix) {
			env[k] = v
		}
	}
	path := env[envPrefix+"CONFIG"]
	if f := fs.Lookup(configFlag); f != nil && f.Changed {
		path = f.Value.String()
	}
	delete(env, envPrefix+"CONFIG")
	for _, name := range []string{"BROKERS", "CLIENT_CERTS_DIR", "USER", "PASSWORD_FILE"} { // the chronik commands read them
		delete(env, envPrefix+name)
	}
	file, kafka := map[string]string{}, map[string]string{}
	if path != "" {
		if raw, failed := readFile(path); failed != nil {
			err = fmt.Errorf("--config: %w", failed)
		} else if file, kafka, failed = parseConfig(path, raw); failed != nil {
			var keys *keyErrors
			if !errors.As(failed, &keys) {
				err = fmt.Errorf("--config %s: %w", path, failed)
			} else {
				for _, text := range keys.texts {
					n.problem(configFlag, "%s: %s", path, text)
				}
			}
		}
		if isProperties(path) {
			n.dropUnknown(kafka)
		}
	}
	for _, s := range settings() {
		if s.name == kafkaSetting {
			n.completeKafka(s, env, kafka)
		} else {
			n.complete(s, fs, env, file, path)
		}
		delete(env, s.env())
	}
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		n.setBroker(name, n.Kafka[name])
	}
	n.adopt(os.Hostname)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		warnings = append(warnings, "the environment variable "+name+" is ignored: Chronik has no such setting")
	}
	return warnings, nil
}

func (n *Node) complete(s setting, fs *pflag.FlagSet, env, file map[string]string, path string) {
	flag := fs.Lookup(s.name)
	given := flag != nil && flag.Changed
	fromEnv, inEnv := env[s.env()]
	fromFile, inFile := file[s.name]
	switch {
	case given:
	case inEnv:
		n.apply(s, fromEnv, s.env())
	case inFile:
		n.apply(s, fromFile, path)
	}
}

// completeKafka merges the broker configs of flags, environment and file. For each name, a flag
// wins over the environment, and that over the file.
func (n *Node) completeKafka(s setting, env, file map[string]string) {
	flags := maps.Clone(n.Kafka)
	n.Kafka = maps.Clone(file)
	if n.Kafka == nil {
		n.Kafka = map[string]string{}
	}
	n.fromFile = map[string]bool{}
	for name := range file {
		n.fromFile[name] = true
	}
	environment := &Node{}
	if value, ok := env[s.env()]; ok {
		environment.apply(s, value, s.env())
		n.problems = append(n.problems, environment.problems...)
	}
	for _, m := range []map[string]string{environment.Kafka, flags} {
		for name, value := range m {
			n.Kafka[name] = value
			delete(n.fromFile, name)
		}
	}
}

// isProperties reports whether a file has the format of Kafka's server.properties.
func isProperties(path string) bool { return strings.HasSuffix(strings.ToLower(path), ".properties") }

// parseConfig reads the file of --config: the settings, by their flags' names, and Kafka's broker
// configs.
func parseConfig(path string, raw []byte) (file, kafka map[string]string, err error) {
	text, err := plainText(raw, isProperties(path))
	if err != nil {
		return nil, nil, err
	}
	if isProperties(path) {
		kafka, err = parseProperties(text)
		return nil, kafka, err
	}
	return parseFile(text)
}

// dropUnknown removes names that Kafka does not know either and ignores: configs of other vendors'
// plugins, and misspelt ones.
func (n *Node) dropUnknown(kafka map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(kafka)) {
		if _, known := Brokers.Lookup(name); !known && !ofSecurity(name) {
			n.note("%s is ignored: Kafka has no such broker config", clip(name))
			delete(kafka, name)
		}
	}
}

// keyErrors is the error for a file whose keys can't all be used. Those that can are returned with
// it.
type keyErrors struct{ texts []string }

func (e *keyErrors) Error() string { return strings.Join(e.texts, "; ") }

// parseFile reads the TOML into one string for each setting. Keys are the flags' names;
// [kafka-config] is a table of broker configs, by Kafka's names with or without quotes.
func parseFile(raw string) (out, kafka map[string]string, err error) {
	var fields []reflect.StructField
	list := settings()
	for i, s := range list {
		fields = append(fields, reflect.StructField{Name: fmt.Sprintf("F%d", i), Type: reflect.TypeFor[any](), Tag: reflect.StructTag(`toml:"` + s.name + `"`)})
	}
	doc := reflect.New(reflect.StructOf(fields))
	bad := &keyErrors{}
	if err := toml.NewDecoder(strings.NewReader(raw)).DisallowUnknownFields().Decode(doc.Interface()); err != nil {
		if bad.texts = unknownKeys(err); bad.texts == nil {
			return nil, nil, tomlError(err)
		}
	}
	out, kafka = make(map[string]string), map[string]string{}
	for i, s := range list {
		v := doc.Elem().Field(i).Interface()
		if v == nil {
			continue
		}
		if s.name == kafkaSetting {
			if err := flatten("", v, kafka); err != nil {
				bad.texts = append(bad.texts, s.name+": "+err.Error())
			}
			continue
		}
		text, err := scalar(v)
		if err != nil {
			bad.texts = append(bad.texts, s.name+": "+err.Error())
			continue
		}
		out[s.name] = text
	}
	if len(bad.texts) > 0 {
		return out, kafka, bad
	}
	return out, kafka, nil
}

// unknownKeys returns a line for each key that is not a setting, if err is go-toml's error for such
// keys.
func unknownKeys(err error) (texts []string) {
	var strict *toml.StrictMissingError
	if errors.As(err, &strict) {
		for _, e := range strict.Errors {
			row, _ := e.Position()
			texts = append(texts, fmt.Sprintf("line %d: unknown key %q%s", row, strings.Join(e.Key(), "."), meantKey(e.Key()[0])))
		}
	}
	return texts
}

// meantKey suggests the setting that differs from a key in case, - and _ alone.
func meantKey(key string) string {
	plain := func(s string) string { return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(s)) }
	for _, s := range settings() {
		if plain(s.name) == plain(key) {
			return fmt.Sprintf(" (did you mean %s?)", s.name)
		}
	}
	return ""
}

// tomlError adds the line to an error of go-toml, whose text does not contain it.
func tomlError(err error) error {
	var bad *toml.DecodeError
	if errors.As(err, &bad) {
		row, col := bad.Position()
		return fmt.Errorf("line %d, column %d: %w (a text needs quotes: log-level = \"warn\")", row, col, err)
	}
	return err
}

// flatten turns nested tables into dotted names: to TOML, log.retention.ms without quotes is a
// value in nested tables.
func flatten(prefix string, v any, out map[string]string) error {
	m, ok := v.(map[string]any)
	if !ok {
		if prefix == "" {
			return errors.New("must be a table: [kafka-config]")
		}
		s, err := scalar(v)
		out[prefix] = s
		return err
	}
	for _, k := range slices.Sorted(maps.Keys(m)) {
		name := k
		if prefix != "" {
			name = prefix + "." + k
		}
		if err := flatten(name, m[k], out); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func scalar(v any) (string, error) {
	switch v := v.(type) {
	case string:
		if strings.ContainsAny(v, "\n\r") {
			return "", errors.New("must be one line")
		}
		return v, nil
	case int64, float64, bool:
		return fmt.Sprint(v), nil
	case []any:
		parts := make([]string, len(v))
		for i, e := range v {
			s, err := scalar(e)
			if err != nil {
				return "", err
			}
			parts[i] = s
		}
		return strings.Join(parts, ","), nil
	}
	return "", fmt.Errorf("can't have a value of this kind (%T)", v)
}
