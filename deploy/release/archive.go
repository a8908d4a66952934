package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// file is an entry of an archive: a directory if it has neither data nor a link.
type file struct {
	name  string
	mode  int64
	owner int // user and group
	data  []byte
	link  string

	// rootGroup gives the file to group 0 instead, to which a platform's arbitrary user belongs.
	rootGroup bool
}

// writeTar writes an archive that depends on nothing but its arguments.
func writeTar(w io.Writer, at time.Time, files []file) error {
	t := tar.NewWriter(w)
	for _, f := range files {
		h := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, ModTime: at, Format: tar.FormatPAX}
		if f.rootGroup {
			h.Gid = 0
		}

		switch {
		case f.link != "":
			h.Typeflag, h.Linkname = tar.TypeSymlink, f.link
		case f.data != nil:
			h.Typeflag, h.Size = tar.TypeReg, int64(len(f.data))
		default:
			h.Typeflag, h.Name = tar.TypeDir, f.name+"/"
		}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		if _, err := t.Write(f.data); err != nil {
			return err
		}
	}
	return t.Close()
}

func (r *release) writeTarGz(name string, files []file) error {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if err := errors.Join(writeTar(z, r.time, files), z.Close()); err != nil {
		return err
	}
	return r.write(name, b.Bytes())
}

// tree reads the files below dir, sorted, with names that begin with prefix. It follows symbolic links to files.
func tree(dir, prefix string) (files []file, err error) {
	err = filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, p)
		files = append(files, file{name: prefix + filepath.ToSlash(rel), mode: 0o644, data: b})
		return err
	})
	return files, err
}

// monitoringFiles are the files of deploy/monitoring that ship. The chart has symbolic links to them.
var monitoringFiles = []string{"alerts.yml", "dashboard.json"}

// archive writes the program with its licences and the files for monitoring, as people download it.
func (r *release) archive(p program) error {
	base := "chronik-" + p.os + "-" + p.arch
	files := []file{{name: base + "/" + licencesFile, mode: 0o644, data: p.licences}}

	sources := []string{"LICENSE", "CHANGELOG.md"}
	for _, name := range monitoringFiles {
		sources = append(sources, "deploy/monitoring/"+name)
	}
	for _, source := range sources {
		b, err := os.ReadFile(filepath.Join(r.source, source))
		if err != nil {
			return err
		}
		files = append(files, file{name: base + "/" + strings.TrimPrefix(source, "deploy/"), mode: 0o644, data: b})
	}

	if p.os == "windows" {
		return r.writeZip(base+".zip", append(files, file{name: base + "/chronik.exe", mode: 0o755, data: p.binary}))
	}
	return r.writeTarGz(base+".tar.gz", append(files,
		file{name: base + "/chronik", mode: 0o755, data: p.binary},
		file{name: base + "/chronik-server", mode: 0o777, link: "chronik"}))
}

func (r *release) writeZip(name string, files []file) error {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, f := range files {
		h := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: r.time}
		h.SetMode(fs.FileMode(f.mode))
		w, err := z.CreateHeader(h)
		if err != nil {
			return err
		}
		if _, err := w.Write(f.data); err != nil {
			return err
		}
	}
	if err := z.Close(); err != nil {
		return err
	}
	return r.write(name, b.Bytes())
}
