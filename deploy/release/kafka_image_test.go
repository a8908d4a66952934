package main

import (
	"os/exec"
	"regexp"
	"slices"
	"testing"
)

func TestEachMissingToolNamesACommand(t *testing.T) {
	if !slices.Contains(kafkaScripts["missing"], "usr/bin/kafka-get-offsets") {
		t.Error("the image lacks kafka-get-offsets")
	}
	advice := regexp.MustCompile(`use chronik [a-z]`)
	for _, path := range kafkaScripts["missing"] {
		if out, err := exec.Command("sh", "-c", ". ../kafka/missing", path).CombinedOutput(); err == nil || !advice.Match(out) {
			t.Errorf("%s: %v: %s", path, err, out)
		}
	}
}
