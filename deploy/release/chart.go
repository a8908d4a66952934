package main

import (
	"fmt"
	"path/filepath"
	"strings"
)

// chart packs the Helm chart with the release's version, so that it takes the image of the same
// release.
func (r *release) chart() error {
	files, err := tree(filepath.Join(r.source, "deploy/helm/chronik"), "chronik/")
	if err != nil {
		return err
	}
	for i, f := range files {
		if f.name != "chronik/Chart.yaml" {
			continue
		}
		text := string(f.data)
		for _, line := range [][2]string{
			{"\nversion: 0.0.0\n", "\nversion: " + strings.TrimPrefix(r.version, "v") + "\n"},
			{"\nappVersion: latest\n", "\nappVersion: " + r.version + "\n"},
		} {
			if strings.Count(text, line[0]) != 1 {
				return fmt.Errorf("the file Chart.yaml has no line %q, which a release replaces", strings.TrimSpace(line[0]))
			}
			text = strings.Replace(text, line[0], line[1], 1)
		}
		files[i].data = []byte(text)
	}
	return r.writeTarGz("chronik-chart.tgz", files)
}
