package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// configFile is the content of the file that --config names.
type configFile struct {
	flags map[string]string // the settings, by their flags' names
	kafka map[string]string // the broker configs
	lines map[string][]int  // the lines that set each broker config, from 1
	// providers has the configs that enable config providers.
	providers map[string]string
	// problems describe the keys that can't be used, and notes those that are ignored.
	problems, notes []string
}

// These limit the file of --config, because the TOML library's time grows with their product. Kafka has about 400
// broker configs.
const (
	maxFileKeys  = 5000
	maxFileBytes = 1 << 20
)

// assignment matches what counts as a key before a file is parsed. A comment may have a long rule of equals signs.
var assignment = regexp.MustCompile(`=+`)

var errFileTooLarge = fmt.Errorf("a config file may have %d keys and %d MiB", maxFileKeys, maxFileBytes>>20)

// isProperties reports whether a file has the format of Kafka's server.properties.
func isProperties(path string) bool { return strings.HasSuffix(strings.ToLower(path), ".properties") }

// parseConfig reads the file of --config.
func parseConfig(path string, raw []byte) (f configFile, err error) {
	decode := charset.Text
	if isProperties(path) {
		decode = charset.MixedText
	}
	text, err := decode(raw)
	if err != nil {
		return f, err
	}
	if len(text) > maxFileBytes || len(assignment.FindAllStringIndex(text, maxFileKeys+1)) > maxFileKeys {
		return f, errFileTooLarge
	}

	if isProperties(path) {
		f.kafka, f.lines, err = parseProperties(text)
	} else {
		f, err = parseFile(text)
	}
	if len(f.kafka) > maxFileKeys { // A property needs no equals sign.
		return configFile{}, errFileTooLarge
	}

	f.providers = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(f.kafka)) {
		if name == configProviders || strings.HasPrefix(name, configProviders+".") {
			f.providers[name] = f.kafka[name]
			delete(f.kafka, name)
			continue
		}
		f.checkName(name, isProperties(path))
	}
	return f, err
}

// checkName reports a broker config that is set twice, and removes one that does not exist or has several lines. An
// unknown name is only a warning in a properties file, because Kafka ignores unknown names, such as those of plugins.
func (f *configFile) checkName(name string, properties bool) {
	at, lines := "", f.lines[name]
	if len(lines) > 0 {
		at = fmt.Sprintf("line %d: ", lines[len(lines)-1])
	}
	_, err := Brokers.Find(name)
	if err == nil && !ofSecurity(name) && strings.ContainsAny(f.kafka[name], "\n\r") {
		f.problems = append(f.problems, fmt.Sprintf("%sthe value of %s must be one line", at, clip(name)))
		delete(f.kafka, name)
		return
	}
	if err == nil || ofSecurity(name) {
		if len(lines) > 1 {
			f.notes = append(f.notes, fmt.Sprintf("%s%s is set in line %d too, and only one value is used", at, name, lines[0]))
		}
		return
	}
	delete(f.kafka, name)
	switch flag := meantFlag(name); {
	case properties && isListenerOverride(name):
		f.notes = append(f.notes, fmt.Sprintf("%s%s is ignored: a broker config can't be set for a single listener", at, clip(name)))
	case properties && flag != "" && vitalName.MatchString(settingNamed(flag).env()):
		f.problems = append(f.problems, fmt.Sprintf("%s%s is not one of Kafka's broker configs, so the node could be less "+
			"safe than it says: give it as --%s", at, clip(name), flag))
	case properties:
		f.notes = append(f.notes, fmt.Sprintf("%s%s is ignored: Kafka has no such broker config%s", at, clip(name), meantConfig(name)))
	case flag != "":
		f.problems = append(f.problems,
			fmt.Sprintf("%s%s is not a broker config: write %s above the line [%s], because all keys below it belong "+
				"to that table", at, clip(name), flag, kafkaSetting))
	default:
		f.problems = append(f.problems, at+err.Error()+meantConfig(name))
	}
}

// isListenerOverride reports whether a name is a broker config behind Kafka's prefix listener.name.NAME.
func isListenerOverride(name string) bool {
	rest, prefixed := strings.CutPrefix(name, "listener.name.")
	_, config, _ := strings.Cut(rest, ".")
	_, exists := Brokers.Lookup(config)
	return prefixed && exists
}

// kafkaLines returns the lines of the keys of the table kafka-config in a valid TOML text.
func kafkaLines(text string) map[string][]int {
	lines := map[string][]int{}
	var p unstable.Parser
	p.Reset([]byte(text))
	for table := ""; p.NextExpression(); {
		e := p.Expression()
		key, line := "", 0
		for parts := e.Key(); parts.Next(); {
			key, line = key+"."+string(parts.Node().Data), p.Shape(parts.Node().Raw).Start.Line
		}
		if e.Kind != unstable.KeyValue {
			table = key
		} else if name, ok := strings.CutPrefix(table+key, "."+kafkaSetting+"."); ok {
			lines[name] = append(lines[name], line)
		}
	}
	return lines
}

// parseFile reads the TOML into one string for each setting. Keys are the flags' names;
// [kafka-config] is a table of broker configs, by Kafka's names with or without quotes.
func parseFile(raw string) (f configFile, err error) {
	var fields []reflect.StructField
	list := settings()
	for i, s := range list {
		fields = append(fields, reflect.StructField{Name: fmt.Sprintf("F%d", i), Type: reflect.TypeFor[any](), Tag: reflect.StructTag(`toml:"` + s.name + `"`)})
	}
	doc := reflect.New(reflect.StructOf(fields))
	if err := toml.NewDecoder(strings.NewReader(raw)).DisallowUnknownFields().Decode(doc.Interface()); err != nil {
		if f.problems = unknownKeys(err); f.problems == nil {
			return f, tomlError(err)
		}
	}
	f.flags, f.kafka, f.lines = map[string]string{}, map[string]string{}, kafkaLines(raw)
	for i, s := range list {
		v := doc.Elem().Field(i).Interface()
		if v == nil {
			continue
		}
		if s.name == kafkaSetting {
			if err := flatten("", v, f.kafka); err != nil {
				f.problems = append(f.problems, s.name+": "+err.Error())
			}
			continue
		}
		text, err := scalar(v)
		if err != nil {
			f.problems = append(f.problems, s.name+": "+err.Error())
			continue
		}
		f.flags[s.name] = text
	}
	return f, nil
}

// unknownKeys returns a line for each key that is not a setting, if err is go-toml's error for such
// keys.
func unknownKeys(err error) (texts []string) {
	var strict *toml.StrictMissingError
	if errors.As(err, &strict) {
		for _, e := range strict.Errors {
			row, _ := e.Position()
			key := strings.Join(e.Key(), ".")
			texts = append(texts, fmt.Sprintf("line %d: unknown key %q%s", row, key, cmp.Or(meantKey(key), meantKey(e.Key()[0]))))
		}
	}
	return texts
}

// meantFlag returns the setting that differs from a name in case and punctuation alone, or "".
func meantFlag(name string) string {
	plain := strings.NewReplacer("-", "", "_", "", ".", "")
	for _, s := range settings() {
		if plain.Replace(s.name) == plain.Replace(strings.ToLower(name)) {
			return s.name
		}
	}
	return ""
}

// meantKey returns a hint for an unknown key at the top of a TOML file, or "".
func meantKey(key string) string {
	if flag := meantFlag(key); flag != "" {
		return fmt.Sprintf(" (did you mean %s?)", flag)
	}
	if _, ok := Brokers.Lookup(key); ok {
		return fmt.Sprintf(" (a broker config belongs below the line [%s])", kafkaSetting)
	}
	return ""
}

// meantConfig returns a hint for an unknown broker config, or "".
func meantConfig(name string) string {
	if flag := meantFlag(name); flag != "" {
		return fmt.Sprintf(" (did you mean --%s?)", flag)
	}
	if d, ok := Topics.Lookup(name); ok && len(d.Synonyms) > 0 {
		return fmt.Sprintf(" (it is a topic config, whose default is set by %s)", d.Synonyms[0].Name)
	}
	if replacement := pluginReplacement(name); replacement != "" {
		return " (it configures a plugin, so remove it; " + replacement + ")"
	}
	return ""
}

// tomlError adds the line to an error of go-toml, whose text does not contain it.
func tomlError(err error) error {
	var bad *toml.DecodeError
	if errors.As(err, &bad) {
		row, col := bad.Position()
		return fmt.Errorf("line %d, column %d: %w (a text needs quotes: log-level = \"warn\"; "+
			"a file in Kafka's format needs a name that ends in .properties)", row, col, err)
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
