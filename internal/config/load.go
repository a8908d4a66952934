package config

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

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
	fs.Lookup("restore").NoOptDefVal = restoreNewest
	fs.Var(&configPaths{}, configFlag, configUsage+" ("+envPrefix+"CONFIG)")
}

const (
	configFlag  = "config"
	configUsage = "the config file: TOML with the flag names as keys, or a Kafka server.properties"
)

// configPaths has the value of each --config.
type configPaths []string

func (p *configPaths) String() string { return strings.Join(*p, ",") }
func (p *configPaths) Type() string   { return "string" }

func (p *configPaths) Set(path string) error {
	*p = append(*p, path)
	return nil
}

// configPath returns the file to read: the one that the flag names, else that of the variable.
func configPath(n *Node, fs *pflag.FlagSet, variable string) string {
	f := fs.Lookup(configFlag)
	if f == nil || !f.Changed {
		return variable
	}

	paths := *f.Value.(*configPaths)
	last := paths[len(paths)-1]
	for _, path := range paths {
		if path != "" && path != last {
			n.problem(configFlag, "a node reads one file, so the settings in %s would be lost: merge it into %s", path, last)
		}
	}
	if variable != "" && variable != last {
		n.note("the file %s is not used: a node reads one file, and --config names %q", variable, last)
	}
	return last
}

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
	again, before := f.given, f.s.get(f.n)
	if again && f.s.join != nil {
		v = f.s.join(f.n, v)
	}
	f.given = true
	f.n.apply(f.s, v, "")
	if again && f.s.join == nil && before != f.s.get(f.n) {
		f.n.note("--%s=%s is not used: the flag is given again, as %q", f.s.name, before, v)
	}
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

// setBroker sets a broker config. A value may have a unit, such as 7d (see Def.FromTyped).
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
		_, hidden := n.concealed(name)
		if unit, counts := d.unit(); counts && unit == 0 && !hidden {
			n.understood(name, value)
		}
	}
}

// asFlags are the broker configs that take the same values as their flags.
var asFlags = []string{"num.partitions", "default.replication.factor", "auto.create.topics.enable", "broker.rack",
	"socket.request.max.bytes", "max.connections", "max.connections.per.ip"}

// SetKafka sets a broker config by Kafka's name, for programs that embed a node and have no flags.
// A config in asFlags has the effect of its flag. Validate reports bad names and values.
func (n *Node) SetKafka(name, value string) {
	if slices.Contains(asFlags, name) {
		value, caveat := asFlagValue(name, value)
		n.apply(settingNamed(ownFlags[name]), value, "")
		if n.origins[ownFlags[name]] = name; caveat != "" {
			n.note("%s", caveat)
		}
		return
	}
	n.setBroker(name, value)
}

// Load completes the configuration of a node whose flags were parsed on fs: from the environment
// (environ is os.Environ()), then from the file that --config or CHRONIK_CONFIG names, which
// readFile (inputs.ReadSettings) reads. A flag wins over a variable, and a variable over the file.
//
// The error says why the file can't be read or understood; the flags and variables have still been read, so that Unread
// can report their problems. Validate reports bad values and unknown keys. The warnings are for the log: they name
// variables that look like settings but are not (see variables.go).
// Notes names the values that were overridden.
func Load(n *Node, fs *pflag.FlagSet, environ []string, readFile func(string) ([]byte, error)) (warnings []string, err error) {
	return LoadWith(n, fs, environ, readFile, func() []string { return nil })
}

// LoadWith is Load for a server that obeys --kafka-env. With that flag it calls kafkaEnv, which adds
// to the settings that were read, and returns its warnings.
func LoadWith(n *Node, fs *pflag.FlagSet, environ []string, readFile func(string) ([]byte, error), kafkaEnv func() []string) (warnings []string, err error) {
	env := make(map[string]string)
	for _, e := range environ {
		if k, v, ok := strings.Cut(e, "="); ok && strings.HasPrefix(k, envPrefix) {
			env[k] = v
		}
	}
	path := configPath(n, fs, env[envPrefix+"CONFIG"])
	delete(env, envPrefix+"CONFIG")
	var file configFile
	if path != "" {
		if raw, failed := readFile(ExpandHome(path)); failed != nil {
			err = fmt.Errorf("--config: %w", failed)
		} else if file, failed = parseConfig(path, raw); failed != nil {
			err = fmt.Errorf("--config %s: %w", path, failed)
		}
		for _, text := range file.problems {
			n.problem(configFlag, "%s: %s", path, text)
		}
		for _, text := range file.notes {
			n.note("%s: %s", path, text)
		}
	}
	for _, s := range settings() {
		if s.name == kafkaSetting {
			n.completeKafka(s, env, file.kafka, path)
		} else {
			n.complete(s, fs, env, file.flags, path)
		}
		delete(env, s.env())
	}
	if err != nil {
		return nil, err
	}
	n.placeholders = map[string]placeholder{}
	n.resolvePlaceholders(providers{configs: file.providers, environ: environ, readFile: readFile})
	var ofKafka []string
	if n.KafkaEnv {
		ofKafka = kafkaEnv()
	} else {
		ofKafka = n.kafkaVariables(environ)
	}
	n.refuseLiteralPlaceholders()
	n.adopt(os.Hostname)
	ExpandPaths(n)
	noteVariables(n)
	return n.Conceal(append(n.unknownVariables(env), ofKafka...)), nil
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
	if inEnv && given {
		overridden(n, s, fromEnv, s.env())
	}
	if inFile && (given || inEnv) {
		overridden(n, s, fromFile, path)
	}
}

// completeKafka merges the broker configs of flags, environment and file. For each name, a flag
// wins over the environment, and that over the file.
func (n *Node) completeKafka(s setting, env, file map[string]string, path string) {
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
		n.problems, n.notes = append(n.problems, environment.problems...), append(n.notes, environment.notes...)
	}
	override := func(by string, set map[string]string) {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			if before, ok := n.Kafka[name]; ok && before != set[name] {
				from := s.env()
				if n.fromFile[name] {
					from = path
				}
				n.note("%s (from %s) is not used: %s sets it too", name, from, by)
			}
			n.Kafka[name] = set[name]
			delete(n.fromFile, name)
		}
	}
	override(s.env(), environment.Kafka)
	override("the command line", flags)
}
