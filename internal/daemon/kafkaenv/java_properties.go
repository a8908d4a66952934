package kafkaenv

import (
	"os"
	"regexp"
	"strings"
)

// javaProperties are the system properties that Kafka's JVM would have.
type javaProperties map[string]string

var (
	propertyOption    = regexp.MustCompile(`-D([^\s=]+)=(\S*)`)
	propertyReference = regexp.MustCompile(`\$\{[^}]*\}`)
)

// javaProperties returns the JVM's own properties that paths use, and those of KAFKA_OPTS. The last of a name counts.
func (t *translation) javaProperties() javaProperties {
	p := javaProperties{"/": "/", "file.separator": "/", "java.io.tmpdir": "/tmp"}
	if home := t.env["HOME"]; home != "" {
		p["user.home"] = home
	}
	if dir, err := os.Getwd(); err == nil {
		p["user.dir"] = dir
	}

	for _, option := range propertyOption.FindAllStringSubmatch(t.secret("KAFKA_OPTS"), -1) {
		p[option[1]] = option[2]
	}
	return p
}

// setting returns a property without the quotes that Compose files often leave around it.
func (p javaProperties) setting(name string) string { return strings.Trim(p[name], `"'`) }

// jaasFile returns the path of the JAAS file, or "". A second equals sign only tells Java to read no other file.
func (p javaProperties) jaasFile() string {
	url := strings.TrimLeft(p.setting("java.security.auth.login.config"), `="'`)
	return strings.TrimPrefix(p.expand(url), "file:")
}

// expand replaces each ${name} with that property. It leaves unknown names, because the value may never be used.
func (p javaProperties) expand(value string) string {
	return propertyReference.ReplaceAllStringFunc(value, func(reference string) string {
		if property, known := p[strings.TrimSuffix(strings.TrimPrefix(reference, "${"), "}")]; known {
			return property
		}
		return reference
	})
}
