package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

// sourcesName names the file of a release that has the sources of Debian's programs, and its directory.
const sourcesName = "chronik-kafka-image-sources"

// shellNotice is in the image and with the sources. debian.lock follows it.
const shellNotice = `The image chronik:VERSION-kafka contains two separate programs, unmodified from Debian:

  /usr/bin/bash-static  GNU Bash with Readline, GPL-3.0-or-later
  /usr/bin/busybox      BusyBox, GPL-2.0-only

Both are linked statically with the GNU C Library (LGPL-2.1-or-later) and with GCC's runtime library
(GPL-3.0-or-later with the GCC Runtime Library Exception). Bash also contains libtinfo from ncurses (X11).
The image has the copyright notices in /usr/share/doc, and the licences in /usr/share/common-licenses.

The sources, with Debian's patches and build rules, are in ` + sourcesName + `.tar, which is
published with the image in each release of Chronik. "dpkg-source -x NAME.dsc" unpacks one of them.

`

// shellLicences is the SPDX expression for the works in shellNotice.
const shellLicences = "GPL-3.0-or-later AND GPL-2.0-only AND LGPL-2.1-or-later AND X11"

// debianFiles are all that the image takes from Debian's packages.
var debianFiles = []string{
	"usr/bin/bash-static",
	"usr/bin/busybox",
	"usr/share/common-licenses/GPL-2",
	"usr/share/common-licenses/GPL-3",
	"usr/share/common-licenses/LGPL-2.1",
	"usr/share/doc/bash-static/copyright",
	"usr/share/doc/busybox-static/copyright",
	"usr/share/doc/libc6/copyright",
	"usr/share/doc/ncurses-base/copyright",
	"usr/share/terminfo/x/xterm", // Bash's line editor needs these.
	"usr/share/terminfo/x/xterm-256color",
}

// utilities has the names of the links to each program.
var utilities = map[string][]string{
	"toolbox": strings.Fields("bash cut env grep head nc sed sh sleep tail timeout xargs"),
	"busybox": strings.Fields(`awk base64 basename cat chmod chown cmp cp date df diff dirname du echo egrep expr false
		find gzip hostname id kill less ln ls mkdir mktemp mv netstat nslookup printf ps readlink realpath rm rmdir seq
		sha256sum sort stat tar tee test touch tr true uname uniq vi wc wget which whoami yes`),
}

// shell returns Bash, BusyBox and the toolbox, with their links and licences.
func (r *release) shell(p program) ([]file, error) {
	debian, err := openPool()
	if err != nil {
		return nil, err
	}
	unpacked, err := debian.unpack(p.arch)
	if err != nil {
		return nil, err
	}

	files, err := r.toolbox(p)
	if err != nil {
		return nil, fmt.Errorf("toolbox: %w", err)
	}
	for _, name := range debianFiles {
		found, ok := unpacked[name]
		if !ok {
			return nil, fmt.Errorf("the packages in debian.lock lack %s for %s", name, p.arch)
		}
		files = append(files, found)
	}

	for target, names := range utilities {
		for _, name := range names {
			files = append(files, file{name: "usr/bin/" + name, mode: 0o777, link: target})
		}
	}
	return append(files,
		// These two services are built into glibc. Any other would need a shared library.
		file{name: "etc/nsswitch.conf", mode: 0o644, data: []byte("passwd: files\ngroup: files\nhosts: files dns\n")},
		file{name: "usr/share/doc/SOURCES", mode: 0o644, data: []byte(shellNotice + debianLock)},
	), nil
}

// toolbox builds deploy/toolbox, and returns it with its licences.
func (r *release) toolbox(p program) ([]file, error) {
	temp, err := os.MkdirTemp("", "chronik-toolbox-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp)

	built := filepath.Join(temp, "toolbox")
	cmd := exec.Command("go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", built)
	cmd.Dir = filepath.Join(r.source, "deploy", "toolbox")
	cmd.Env = p.buildEnv()
	if _, err := outputOf(cmd); err != nil {
		return nil, err
	}
	binary, err := os.ReadFile(built)
	if err != nil {
		return nil, err
	}

	licences, err := r.licences(cmd.Dir, cmd.Env)
	if err != nil {
		return nil, err
	}
	return []file{
		{name: "usr/bin/toolbox", mode: 0o755, data: binary},
		{name: "usr/share/doc/toolbox/" + licencesFile, mode: 0o644, data: licences},
	}, nil
}

// shellSources writes the sources that the GPL requires beside the image.
func (r *release) shellSources() error {
	debian, err := openPool()
	if err != nil {
		return err
	}

	files := []file{{name: sourcesName + "/README", mode: 0o644, data: []byte(shellNotice + debianLock)}}
	for _, pinned := range debian.pins {
		if pinned.use != "source" {
			continue
		}
		content, err := debian.get(pinned)
		if err != nil {
			return err
		}
		files = append(files, file{name: sourcesName + "/" + path.Base(pinned.path), mode: 0o644, data: content})
	}

	var archive bytes.Buffer
	if err := writeTar(&archive, r.time, files); err != nil {
		return err
	}
	return r.write(sourcesName+".tar", archive.Bytes())
}
