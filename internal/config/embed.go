package config

import (
	"regexp"
	"slices"
)

// This file is for programs that embed a node: they have no flags, and set the same things in other
// places.

// Set has the effect of the flag of this name, given without its dashes. Validate reports bad names
// and values.
func (n *Node) Set(flag, value string) {
	for _, s := range settings() {
		if s.name == flag {
			n.apply(s, value, "")
			return
		}
	}
	n.problem(flag, "there is no such setting")
}

// IsFlag reports whether a setting has this name.
func IsFlag(name string) bool {
	return slices.ContainsFunc(settings(), func(s setting) bool { return s.name == name })
}

// KafkaName returns the broker config that stands for a flag in SetKafka, or "" if there is none.
func KafkaName(flag string) string {
	for _, name := range asFlags {
		if ownFlags[name] == flag {
			return name
		}
	}
	return ""
}

// flagInText finds the flags that an error message mentions. A path such as /srv/a--b has none.
var flagInText = regexp.MustCompile(`(^|[^\w/.-])--([a-z][a-z-]*[a-z])`)

// Renamed wraps err and replaces the flag names in its message, so that each check can be written
// once, in terms of flags. name maps a flag without its dashes to the replacement, or to "" to keep
// it.
func Renamed(err error, name func(flag string) string) error {
	if err == nil {
		return nil
	}
	text := flagInText.ReplaceAllStringFunc(err.Error(), func(match string) string {
		parts := flagInText.FindStringSubmatch(match)
		if other := name(parts[2]); other != "" {
			return parts[1] + other
		}
		return match
	})
	return &renamed{text: text, err: err}
}

type renamed struct {
	text string
	err  error
}

func (r *renamed) Error() string { return r.text }

func (r *renamed) Unwrap() error { return r.err }
