package main

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// nobody is the user and group that the server runs as in a container. It is a number, so that
// Kubernetes sees that it is not root.
const nobody = 65532

// images writes both images for programs, which are those for Linux.
func (r *release) images(programs []program, tag string) error {
	return errors.Join(r.image(programs, tag, "", r.platformImage), r.image(programs, tag, "-kafka", r.kafkaImage))
}

// image writes an image for all platforms in one file: an OCI image layout in a tar, with the manifest.json
// that Docker's classic image store needs. suffix is appended to tag.
func (r *release) image(programs []program, tag, suffix string, build func(program) (v1.Image, error)) error {
	var index v1.ImageIndex = empty.Index
	var classic tarball.Manifest
	for i, p := range programs {
		img, err := build(p)
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: p.os, Architecture: p.arch}}})
		name := "chronik:" + tag + suffix
		if i > 0 { // In the classic store, a tag has only one platform.
			name += "-" + p.arch
		}
		entry, err := classicEntry(img, name)
		if err != nil {
			return err
		}
		classic = append(classic, entry)
	}
	manifest, err := json.Marshal(classic)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "chronik-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	l, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	// podman and skopeo take the first name, containerd and Docker the second.
	if err := l.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": tag + suffix,
		"io.containerd.image.name":          "docker.io/library/chronik:" + tag + suffix,
	})); err != nil {
		return err
	}
	files, err := tree(dir, "")
	if err != nil {
		return err
	}
	files = append(files, file{name: "manifest.json", mode: 0o644, data: manifest})
	var b bytes.Buffer
	if err := writeTar(&b, r.time, files); err != nil {
		return err
	}
	return r.write("chronik"+suffix+"-image.tar", b.Bytes())
}

// classicEntry returns an image's entry in manifest.json, which refers to the blobs of the OCI layout.
func classicEntry(img v1.Image, name string) (tarball.Descriptor, error) {
	manifest, err := img.Manifest()
	if err != nil {
		return tarball.Descriptor{}, err
	}
	blob := func(d v1.Descriptor) string { return "blobs/" + d.Digest.Algorithm + "/" + d.Digest.Hex }
	entry := tarball.Descriptor{Config: blob(manifest.Config), RepoTags: []string{name}}
	for _, layer := range manifest.Layers {
		entry.Layers = append(entry.Layers, blob(layer))
	}
	return entry, nil
}

func (r *release) platformImage(p program) (v1.Image, error) {
	var roots bytes.Buffer // the server asks identity providers for their keys over HTTPS
	for root := range bundle.Roots() {
		if err := pem.Encode(&roots, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			return nil, err
		}
	}
	licence, err := os.ReadFile(filepath.Join(r.source, "LICENSE"))
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err := r.withLayer(base, []file{
		{name: "data", mode: 0o770, owner: nobody, rootGroup: true},
		{name: "etc", mode: 0o755},
		{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:\nchronik:x:%d:\n", nobody)},
		{name: "etc/hosts", mode: 0o644, data: []byte("127.0.0.1 localhost\n::1 localhost\n")}, // for runtimes that write none
		{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:0:root:/:/sbin/nologin\nchronik:x:%d:%d:Chronik:/data:/sbin/nologin\n", nobody, nobody)},
		{name: "etc/ssl", mode: 0o755},
		{name: "etc/ssl/certs", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: roots.Bytes()},
		{name: "tmp", mode: 0o1777},
		{name: "usr", mode: 0o755},
		{name: "usr/bin", mode: 0o755},
		{name: "usr/bin/chronik", mode: 0o755, data: p.binary},
		{name: "usr/bin/chronik-server", mode: 0o777, link: "chronik"},
		{name: "usr/share", mode: 0o755},
		{name: "usr/share/doc", mode: 0o755},
		{name: "usr/share/doc/chronik", mode: 0o755},
		{name: "usr/share/doc/chronik/LICENSE", mode: 0o644, data: licence},
		{name: "usr/share/doc/chronik/" + licencesFile, mode: 0o644, data: p.licences},
	})
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, errors.Join(errors.New("new image"), err)
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = p.os, p.arch, v1.Time{Time: r.time}
	config.Config = v1.Config{
		User:       fmt.Sprintf("%d:%d", nobody, nobody),
		Entrypoint: []string{"/usr/bin/chronik-server"},
		// With the port published under the same number, clients on the host reach the server. The listener has no
		// protocol, so that CHRONIK_CERTS_DIR secures it.
		Env: []string{"PATH=/usr/bin", "CHRONIK_DATA_DIR=/data", "CHRONIK_KAFKA_ADDR=0.0.0.0:9092", "CHRONIK_ADVERTISED_KAFKA_ADDR=localhost:9092",
			// The address is for health checks. It names topics only if an operator has set
			// --metrics-access.
			"CHRONIK_ADMIN_ADDR=0.0.0.0:9644", "CHRONIK_METRICS_ACCESS=local"},
		WorkingDir:   "/data",
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"9092/tcp": {}, "9644/tcp": {}, "5001/tcp": {}},
		StopSignal:   "SIGTERM",
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/usr/bin/chronik", "ready"}, Interval: 10 * time.Second, Timeout: 10 * time.Second,
			StartPeriod: time.Minute, Retries: 3},
		Labels: map[string]string{
			"org.opencontainers.image.title":    "Chronik",
			"org.opencontainers.image.version":  r.version,
			"org.opencontainers.image.created":  r.time.UTC().Format(time.RFC3339),
			"org.opencontainers.image.source":   "https://github.com/chronik-go/chronik",
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
	return mutate.ConfigFile(img, config)
}

func (r *release) withLayer(base v1.Image, files []file) (v1.Image, error) {
	var content bytes.Buffer
	if err := writeTar(&content, r.time, files); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil },
		tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: r.time}, CreatedBy: "make release"}})
}
