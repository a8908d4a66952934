package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

// packages writes packages for Debian (dpkg) and for Fedora and its relatives (rpm), with the
// program, a systemd unit and a file of settings. deploy/debian has their files, and deploy/rpm the
// scripts that differ.
func (r *release) packages(p program) error {
	temp, err := os.MkdirTemp("", "chronik-package-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	binary, licences := filepath.Join(temp, "chronik"), filepath.Join(temp, licencesFile)
	if err := errors.Join(os.WriteFile(binary, p.binary, 0o755), os.WriteFile(licences, p.licences, 0o644)); err != nil {
		return err
	}
	from := func(name string) string { return filepath.Join(r.source, "deploy", name) }
	content := func(source, target, kind string, mode os.FileMode) *files.Content {
		return &files.Content{
			Source: source, Destination: target, Type: kind,
			FileInfo: &files.ContentFileInfo{Owner: "root", Group: "root", Mode: mode, MTime: r.time},
		}
	}
	contents := files.Contents{
		content(binary, "/usr/bin/chronik", files.TypeFile, 0o755),
		content("chronik", "/usr/bin/chronik-server", files.TypeSymlink, 0o777),
		content(from("debian/chronik.service"), "/usr/lib/systemd/system/chronik.service", files.TypeFile, 0o644),
		content(from("debian/chronik.toml"), "/etc/chronik/chronik.toml", files.TypeConfigNoReplace, 0o644),
		content(from("debian/completion.bash"), "/usr/share/bash-completion/completions/chronik", files.TypeFile, 0o644),
		content(from("debian/copyright"), "/usr/share/doc/chronik/copyright", files.TypeFile, 0o644),
		content(licences, "/usr/share/doc/chronik/"+licencesFile, files.TypeFile, 0o644),
		content(filepath.Join(r.source, "CHANGELOG.md"), "/usr/share/doc/chronik/CHANGELOG.md", files.TypeFile, 0o644),
	}
	for _, name := range monitoringFiles { // They are not below /usr/share/doc, which minimal systems leave out.
		contents = append(contents, content(from("monitoring/"+name), "/usr/share/chronik/monitoring/"+name, files.TypeFile, 0o644))
	}

	needrestart := content(from("debian/needrestart.conf"), "/etc/needrestart/conf.d/chronik.conf", files.TypeConfig, 0o644)
	return errors.Join(
		r.pack("chronik_"+p.arch+".deb", deb.Default, p, nfpm.Overridables{
			Depends: []string{"adduser"}, Recommends: []string{"ca-certificates", "systemd"}, Contents: append(contents[:len(contents):len(contents)], needrestart),
			Scripts: nfpm.Scripts{PostInstall: from("debian/postinst"), PreRemove: from("debian/prerm"), PostRemove: from("debian/postrm")},
		}),
		r.pack("chronik_"+p.arch+".rpm", rpm.DefaultRPM, p, nfpm.Overridables{
			Depends: []string{"shadow-utils"}, Recommends: []string{"ca-certificates", "systemd"}, Contents: contents,
			Scripts: nfpm.Scripts{PostInstall: from("rpm/post"), PreRemove: from("rpm/preun"), PostRemove: from("rpm/postun")},
			RPM:     nfpm.RPM{BuildHost: "localhost", Summary: "Streaming server that Kafka clients use unchanged"},
		}),
	)
}

// pack writes one package.
func (r *release) pack(name string, format nfpm.Packager, p program, what nfpm.Overridables) error {
	var b bytes.Buffer
	if err := format.Package(nfpm.WithDefaults(&nfpm.Info{
		Name: "chronik", Arch: p.arch, Platform: "linux", Version: packageVersion(r.version), VersionSchema: "none", MTime: r.time,
		Section: "net", Priority: "optional", License: "Apache-2.0", DisableGlobbing: true,
		Maintainer: "The authors of Chronik <chronik@localhost>", Homepage: "https://github.com/chronik-go/chronik",
		Description: "streaming server that Kafka clients use unchanged\n" +
			"Every topic partition is a Raft group: an acknowledged record has been\n" +
			"synced to the disks of a majority of nodes. This package has the server,\n" +
			"its systemd unit, and the chronik command.",
		Overridables: what,
	}), &b); err != nil {
		return err
	}
	return r.write(name, b.Bytes())
}
