package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// hasLine reports whether one line of a text contains all parts.
func hasLine(text string, parts ...string) bool {
	return slices.ContainsFunc(strings.Split(text, "\n"), func(line string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	})
}

func TestEachPluginsLineIsReportedWithItsReplacement(t *testing.T) {
	replacements := map[string]string{
		"rsm.config.storage.s3.bucket.name":                "--remote-url",
		"rlmm.config.remote.log.metadata.topic.partitions": "--remote-url",
		"cruise.control.metrics.topic":                     PartitionBalance,
		"confluent.metrics.reporter.bootstrap.servers":     "--admin-addr",
	}
	var args []string
	properties := ""
	toml := "[kafka-config]\n"
	for name := range replacements {
		args = append(args, "--kafka-config="+name+"=hunter2")
		properties += name + "=hunter2\\nhunter2\n" // Keys and certificates have several lines.
		toml += name + "='hunter2'\n"
	}
	asFlags, _, _ := load(t, args, nil, "")
	asTOML, _, _ := load(t, []string{"--config=chronik.toml"}, nil, toml)

	for source, report := range map[string]string{
		"flags":      fmt.Sprint(asFlags.Validate()),
		"TOML":       fmt.Sprint(asTOML.Validate()),
		"properties": said(t, loadProperties(t, properties)),
	} {
		for name, replacement := range replacements {
			if !hasLine(report, name, replacement) || strings.Contains(report, "hunter2") {
				t.Errorf("%s, %s:\n%s", source, name, report)
			}
		}
	}
}

func TestOneRunReportsEveryLineThatStopsANode(t *testing.T) {
	report := fmt.Sprint(loadProperties(t, `ssl.keystore.key=hunter2\nhunter2
broker.rack=hunter2\nhunter2
ssl.principal.mapping.rules=DEFAULT
ssl.truststore.location=/trust.jks
security.inter.broker.protocol=SSL
principal.builder.class=com.example.Builder
replica.selector.class=com.example.Selector
`).Validate())
	for name, advice := range map[string]string{
		"ssl.keystore.key": "--certs-dir", "broker.rack": "line 2", "ssl.principal.mapping.rules": "--certificate-names",
		"ssl.truststore.location": "--client-ca", "security.inter.broker.protocol": "mTLS",
		"principal.builder.class": "--certificate-names", ReplicaSelector: RackAwareSelector,
	} {
		if !hasLine(report, name, advice) || strings.Contains(report, "hunter2") {
			t.Errorf("%s:\n%s", name, report)
		}
	}
}

func TestTieredStorageWithoutABucketIsNoted(t *testing.T) {
	const file = RemoteSystem + "=true"
	if notes := said(t, loadProperties(t, file)); !hasLine(notes, RemoteSystem, "--remote-url") {
		t.Errorf("without a bucket: %q", notes)
	}
	if notes := said(t, loadProperties(t, file, "--remote-url=file:bucket")); notes != "" {
		t.Errorf("with a bucket: %q", notes)
	}
}
