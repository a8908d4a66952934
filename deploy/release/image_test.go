package main

import (
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// Package tarball reads the format of Docker's classic image store.
func TestEachPlatformLoadsFromDockersManifest(t *testing.T) {
	r := &release{source: "../..", out: t.TempDir(), written: map[string][]byte{}}
	programs := []program{{os: "linux", arch: "amd64", binary: []byte("a")}, {os: "linux", arch: "arm64", binary: []byte("b")}}
	if err := r.image(programs, "v1", "", r.platformImage); err != nil {
		t.Fatal(err)
	}
	for text, arch := range map[string]string{"chronik:v1": "amd64", "chronik:v1-arm64": "arm64"} {
		tag, err := name.NewTag(text)
		if err != nil {
			t.Fatal(err)
		}
		img, err := tarball.ImageFromPath(filepath.Join(r.out, "chronik-image.tar"), &tag)
		if err != nil {
			t.Fatal(err)
		}
		if err := validate.Image(img); err != nil {
			t.Error(err)
		}
		if config, err := img.ConfigFile(); err != nil || config.Architecture != arch {
			t.Errorf("%s: %+v, %v", text, config, err)
		}
	}
}
