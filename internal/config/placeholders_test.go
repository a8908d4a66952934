package config

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

const enableProviders = `config.providers=env, file,dir,vault,classless
config.providers.env.class=` + envProvider + `
config.providers.env.param.allowlist.pattern=[A-Z]+
config.providers.file.class=` + fileProvider + `
config.providers.dir.class=` + directoryProvider + `
config.providers.dir.param.allowed.paths=/secrets, /other
config.providers.vault.class=com.example.Vault
`

// loadResolved loads a file that enables the providers, with value in the environment variable V.
func loadResolved(t *testing.T, lines, value string, args ...string) *Node {
	t.Helper()
	files := map[string]string{
		"server.properties": enableProviders + lines,
		"/site.properties":  "\ufeff# saved on Windows\r\nzone = b\r\n",
		"/secrets/zone":     "c\n",
		"/secrets/lines":    "c\nd\n",
		"/secrets2/zone":    "e",
	}
	read := func(path string) ([]byte, error) {
		if text, ok := files[path]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}

	n := Default()
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	Flags(flags, n)
	if err := flags.Parse(append(args, "--config=server.properties")); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(n, flags, []string{"V=" + value, "ZONE=a", "ZONE2=x", "NESTED=${env:ZONE}"}, read); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestPlaceholdersAreResolvedAsInKafka(t *testing.T) {
	for written, want := range map[string]string{
		"${env:ZONE}": "a", "${env::ZONE}": "a", "${file:/site.properties:zone}": "b", "${dir:/secrets:zone}": "c",
		"eu-${env:ZONE}-${file:/site.properties:zone}": "eu-a-b", "${env:NESTED}": "${env:ZONE}", "${ZONE}": "${ZONE}",
	} {
		n := loadResolved(t, "broker.rack="+written, "")
		if notes := said(t, n, n.Ineffective()...); n.Rack != want || notes != "" {
			t.Errorf("%s is %q: %s", written, n.Rack, notes)
		}
		if !slices.Contains(n.Given(), "--rack="+want+" (from broker.rack)") || len(n.Placeholders()) > 0 {
			t.Errorf("%s: the rack is hidden: %q", written, n.Given())
		}
	}

	n := loadResolved(t, "listeners=PLAINTEXT://${env:V}:9095", "localhost")
	if notes := said(t, n); n.KafkaAddr != "plaintext://localhost:9095" || notes != "" {
		t.Errorf("it listens on %s: %s", n.KafkaAddr, notes)
	}
}

func TestAnyOtherPlaceholderStaysAndIsNamed(t *testing.T) {
	for written, why := range map[string]string{
		"${aws:ZONE}":                      "does not list its provider",
		"${vault:secret/kafka:zone}":       "config.providers.vault.class is not",
		"${classless:ZONE}":                "config.providers.classless.class is missing",
		"${env:ZONE}-${env:UNSET}":         "UNSET is not set",
		"${env:ZONE2}":                     "allowlist.pattern does not match",
		"${env:/path:ZONE}":                "has no path",
		"${file:/none:zone}":               "does not exist",
		"${file:zone}":                     "must name a file",
		"${file:/site.properties:rack}":    "lacks the key rack",
		"${dir:/secrets2:zone}":            "outside",
		"${dir:/secrets/../secrets2:zone}": "outside",
		"${dir:/secrets:../secrets2/zone}": "a file in that directory",
		"${dir:/secrets:lines}":            "several lines",
	} {
		n := loadResolved(t, "broker.rack="+written, "")
		if notes := said(t, n); n.Rack != written || !hasLine(notes, "broker.rack", why) {
			t.Errorf("%s is %q: %s", written, n.Rack, notes)
		}
	}

	for _, flag := range []string{"--kafka-config=broker.rack=${env:ZONE}", "--rack=${env:ZONE}"} {
		n := loadResolved(t, "", "", flag)
		if notes := said(t, n); n.Rack != "${env:ZONE}" || !hasLine(notes, "rack", errNotInFile.Error()) {
			t.Errorf("%s is %q: %s", flag, n.Rack, notes)
		}
	}

	for line, why := range map[string]string{"log.retention.ms=${env:UNSET}": "UNSET is not set", "node.id=${env:V}": "CHRONIK_NODE_ID"} {
		if err := loadResolved(t, line, "3").Validate(); !strings.Contains(fmt.Sprint(err), why) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestNoNodeStartsWithoutWhatAPlaceholderStandsFor(t *testing.T) {
	for _, c := range []struct{ lines, value, want string }{
		{"log.dirs=${env:V}", "/data", "CHRONIK_DATA_DIR"},
		{"controller.quorum.voters=${env:V}", "1@localhost:1,2@localhost:2", "--peers"},
		{"controller.quorum.voters=${env:UNSET}", "unused", "UNSET is not set"},
		{"listeners=OUT://localhost:9092\nlistener.security.protocol.map=${env:V}", "OUT:SSL", "--certs-dir"},
		{"listeners=OUT://localhost:9092\nlistener.security.protocol.map=${env:UNSET}", "unused", "UNSET is not set"},
		{"super.users=${env:V}", "nobody", "super.users"},
	} {
		if text := fmt.Sprint(loadResolved(t, c.lines, c.value).Validate()); !strings.Contains(text, c.want) || strings.Contains(text, c.value) {
			t.Errorf("%+v: %s", c, text)
		}
	}
}

// Every broker config gets valid and invalid values, alone and beside settings that override it.
func TestNoMessageShowsAResolvedValue(t *testing.T) {
	values := []string{"7349", "734900001", "-7349", "7349KB", "User:hunter2;User:hunter2b", "hunter2,hunter2", `hunter2"` + strings.Repeat("x", 200)}
	for _, d := range Brokers.Defs() {
		if slices.Contains(published, d.Name) || d.Inert && d.Name != "num.io.threads" && d.Name != quorumVoters {
			continue
		}
		variants := [][]string{nil}
		if flag, own := ownFlags[d.Name]; own {
			variants = append(variants, []string{"--" + flag + "=" + settingNamed(flag).get(Default())})
		}

		for _, args := range variants {
			for _, value := range values {
				n := loadResolved(t, d.Name+"=${env:V}", value, args...)
				lines := n.Fit(Machine{Memory: 2 << 30, Files: 4096})
				if err := n.Validate(); err != nil {
					lines = append(lines, err.Error())
				} else {
					static := n.Static()
					for name, written := range n.Placeholders() {
						static[name] = written
					}
					overriding := Layers{Static: n.Kafka, Cluster: map[string]string{d.Name: "1"}}
					lines = slices.Concat(lines, n.Notes(), n.Sizes(), n.Given(), n.Ineffective(), n.MemoryReport(),
						n.Conceal(overriding.OverriddenAtRunTime()), []string{fmt.Sprint(static)})
				}

				for _, line := range lines {
					if strings.Contains(line, "7349") || strings.Contains(line, "hunter2") {
						t.Errorf("%s=%.20s %v: %.300s", d.Name, value, args, line)
					}
				}
			}
		}
	}
}

func TestConcealingLeavesTheOtherWordsOfAMessageAlone(t *testing.T) {
	err := loadResolved(t, "process.roles=${env:V}", "broker").Validate()
	if !strings.Contains(fmt.Sprint(err), "if this is the only broker") {
		t.Errorf("the message is: %v", err)
	}
}
