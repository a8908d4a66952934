package main

import (
	"bytes"
	"context"
	"debug/elf"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// installShell unpacks the image's shell, and returns the directory of its programs. Like the release, it
// downloads Debian's packages unless they are cached.
func installShell(t *testing.T) string {
	if runtime.GOOS != "linux" {
		t.Skip("the programs run only on Linux")
	}
	r := release{source: "../.."}
	files, err := r.shell(program{os: "linux", arch: runtime.GOARCH})
	if err != nil {
		t.Fatal(err)
	}

	root := t.TempDir()
	for _, f := range withParents(files) {
		path := filepath.Join(root, f.name)
		switch {
		case f.link != "":
			err = os.Symlink(f.link, path)
		case f.data != nil:
			err = os.WriteFile(path, f.data, os.FileMode(f.mode))
		default:
			err = os.Mkdir(path, 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(root, "usr", "bin")
}

func TestScripts(t *testing.T) {
	bin := installShell(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	for _, c := range []struct{ script, want string }{
		{`seq 12 | grep '^1\|9' | grep -vx 10 | tail -n 3 | head -2`, "9 11"},
		{`echo 'A.b c' | grep -iwF a.B | cut -d' ' -f2; seq 3 | wc -l; echo a | grep -q b || echo none`, "c 3 none"},
		{`seq 9 11 >f; sed -i '/9/d' f; sed 's|1|x|' f; sed 's/1/y/g' <f`, "x0 x1 y0 yy"},
		{`mkdir -p a/b; touch a/b/s; echo 'echo $X' >>a/b/s; chmod +x a/b/s; X=1 a/b/s; env X=2 sh a/b/s`, "1 2"},
		{`mkdir a b; echo 1 >a/f; cp a/f g; cp -r a g b; n=$(ls -la b | wc -l); ls -1 b; ls b/a/*; cat b/a/f; echo $n`, "a g b/a/f 1 5"},
		{`printf '#!%s\necho own' "$(which sh)" >date; chmod +x date; env PATH=$PWD date`, "own"},
		{`mkdir -p a/b; touch f ./-g h; rm -rf a x "" && rm -- f -g && ls`, "h"},
		{`(echo a:b; until test -f seen; do sleep 0.01; done) | grep a | cut -d: -f2 | head -1 | (grep -m1 b; touch seen)`, "b"},
		{`set -u; echo 'f() { SECONDS=50; until [ "$SECONDS" -gt 50 ]; do sleep 0.1; done; echo b; }' >lib; . ./lib; f >out &
end=$((SECONDS+1)); { while ((SECONDS < end)); do sleep 0.1; done; echo a; } | cat; wait; cat out`, "a b"},
		{`SECONDS=7000; false; echo $((SECONDS/1000)) $? SECONDS; eval '((SECONDS=0))'; [[ SECONDS -lt 999 ]] && echo reset`, "7 1 SECONDS reset"},
		{`umask 002; (umask 077; >a; mkdir b); >c; umask; ls -ld a b c | cut -d' ' -f1`, "0002 -rw------- drwx------ -rw-rw-r--"},
		{`echo a,,b-1 | tr -s , '\n' | tr '[:lower:]-' A-Z_; echo a.b | tr -dc 'a-z\012'`, "A B_1 ab"},
		{`seq 9 10 | tee f | sort; echo 09 | tee -a f; sort -nru f; tee x/y || echo refused`, "10 9 09 10 9 refused"},
		{`mkdir d; echo 1 >a; echo 2 >b; mv -n b a; mv -f a c; mv b c d; mv x y || cat d/*; ls`, "2 1 d"},
		{`basename /a/b.sh .sh; basename a/; basename a-value -value; dirname ./a/b/`, "b a a ./a"},
		{`mkdir a; >a/f; chmod 777 a/f; touch -d @1 a a/f; touch -d @2 n; cp -a a b; cp -p a/f g
			ls -td b g n | head -1; ls -l g | cut -d' ' -f1`, "n -rwxrwxrwx"},
		{`ls -A; touch -d @1 .h a; touch b; ls -A; ls -t; ls -tr; ls -r; mkdir d; >d/f; ls -RF`, ".h a b b a a b b a .: a b d/ ./d: f"},
		{`echo a1b22 | grep -o '[0-9]*'; seq 2 | tail -n +1; seq 3 | tail -n+3`, "1 22 1 2 3"},
		{`seq 4 >f; sed -n '3,$p' f; sed -n /2/p f; sed 1,3d f; sed -n 's/\(1\)/\1\/&$x/p' f`, "3 4 2 4 1/1$x"},
		{`echo a >f; cat f; sed -ni s/a/c/p f; cat f`, "a c"},
		{`d=$'\001'; echo a | sed "s${d}a${d}b/${d}" | sed 's b c ' | sed sXcXdX`, "d/"},
		{`echo 1 >f; grep 1 f missing || tail f missing || echo failed`, "f:1 1 failed"},
		{`echo '*${X} $Y a^b$' | sed 's/${X}/1/' | sed 's/$Y/2/' | sed 's/a^b$$/3/' | sed 's/^*//'`, "1 2 3"},
		{`echo 'ab$c' | sed 's/\(^a\|c$\)/-/g' | sed 's/[^]$[:punct:]]/+/' | grep '^-+\$-$'`, "-+$-"},
		{`echo SASL_SSL | sed -E 's/SASL|SASL_SSL/x/'; echo a | sed 's/\<a/b/'`, "x b"},
		{`seq 3 | grep -vxF "$(seq 2)"; seq 3 | grep $'1$\n^2'`, "3 1 2"},
		{`echo a=b | awk -F= -v x=1 '{ system("echo " $2 x); exit 3 }'; echo $?`, "b1 3"},
		{`bash -euo pipefail -c 'echo $0 $1; false | cat; echo on' a b; echo $?`, "a b 1"},
		{`timeout 0.1 sh -c 'sleep infinity & wait'; echo $?; timeout 1m sh -c 'exit 3'; echo $?`, "124 3"},
		{`export PORT=$$; exec sh -c 'test $PORT = $$ && echo replaced'`, "replaced"},
		{`set -e; trap 'echo no' TERM; trap 'echo end' INT EXIT; sleep 0 & wait $!`, "end"},
		{`nc -vz -w 9 127.0.0.1 $PORT && </dev/tcp/127.0.0.1/$PORT && echo >/dev/tcp/127.0.0.1/$PORT && echo open`, "open"},
		{`exec 6<>/dev/tcp/127.0.0.1/$PORT && exec 6>&- && echo open`, "open"},
		{`nc -z 127.0.0.1 99999 || </dev/tcp/127.0.0.1/99999 || exec 3<>/dev/tcp/127.0.0.1/99999 || echo closed`, "closed"},
		{`seq 3 | sed -e s/1/a/ -e 2d | grep -e a -e 3 | cat -; echo a:b:c | cut -d: -f2-`, "a 3 b:c"},
		{`set -o pipefail; (echo a; for i in {1..20000}; do :; done; echo b) | grep -q a && echo found`, "found"},
		{`yes | head -1; seq 50000 | sed -n p | cmp - <(seq 50000) && echo intact`, "y intact"},
		{`echo 'a-b() { echo f; }' >lib; source lib; a-b`, "f"},
		{`env -u A B=1 sh -c 'echo ${BASH_VERSION:+bash}'; echo $PORT | xargs -n 1 nc -z localhost && echo open`, "bash open"},
		{`echo 5000000000 | awk '{ n += $1 } END { print n; printf "%.0f", n }'`, "5000000000 5000000000"},
		{`timeout 1m bash-static -c '(trap "echo stopped; exit" TERM; >ready; while :; do sleep 0.01; done); echo on' &
			until [ -f ready ]; do sleep 0.01; done; kill $!; wait $!; echo $?`, "stopped 143"},
		{`seq 99 >f; sh -c 'ulimit -f 1; sed -i s/$/-far-too-long/ f' || tail -1 f; sed -i 1,98d f; sed -i s/9/123/ f; cat f`, "99 1239"},
		{`echo a >f; sed -in s/a/b/ f; cat fn f`, "a b"},
		{`echo a >f; ln f h; ln -s f l; sed -i s/a/b/ f; sed -e s/b/c/ -i l; sed -i 's/\(/' f || cat h`, "c"},
		{`set -eo pipefail; seq 20000 | grep -q 1; seq 20000 | head -1`, "1"},
		{`echo a >f; seq 2 | while read n; do grep a f; grep -e a <(cat f); grep -rh a .; head -1 x; echo $n; done`, "a a a 1 a a a 2"},
		{`(echo a b; until test -f seen; do sleep 0.01; done) | awk '{ print $2 }' | awk '{ printf "%s\n", $1 }' | (timeout 10 grep -m1 b; touch seen)`, "b"},
		{`timeout 1m sh -c 'trap "echo never" TERM; sh -c ">ready; exec sleep 15"; echo on' &
			until [ -f ready ]; do sleep 0.01; done; kill $!; wait $!; echo $?`, "143"},
		{`echo ac >f; sed -i -e s/a/b/ -i -e s/c/d/ f; sed -i -i.bak s/b/e/ f; cat f`, "ed"},
		{`echo a >f; sed -i 's/a/b/w /dev/stdout' f >/dev/null; cat f`, "b"},
		{`echo a >f; sed --expression s/a/b/ -i f; sed --in-place s/b/c/ f; cat f`, "c"},
		{`echo a >f; seq 2 | while read n; do sed --expression=s/a/b/ f; echo $n; done`, "b 1 b 2"},
		{`echo a >f; sed -i s/a/b/ missing f || cat f`, "b"},
		{`echo 'trap "sleep 0.1; echo stopping && >stopped; exit" TERM; until [ -f log ]; do :; done; >ready; while :; do sleep 0.01; done' >server
			timeout 1m sh -c 'bash-static server | tee log >/dev/null' &
			until [ -f ready ]; do sleep 0.01; done; kill $!; wait $!; ls stopped`, "stopped"},
		{"for name in " + strings.Join(utilities["busybox"], " ") + "; do busybox --list | grep -qx $name || echo $name; done", ""},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		cmd := exec.CommandContext(ctx, filepath.Join(bin, "sh"), "-c", c.script)
		cmd.Dir = t.TempDir()
		cmd.Env = []string{"PATH=" + bin, fmt.Sprint("PORT=", listener.Addr().(*net.TCPAddr).Port)}
		cmd.WaitDelay = 10 * time.Second
		out, err := outputOf(cmd)
		cancel()

		if got := strings.Join(strings.Fields(out), " "); err != nil || got != c.want {
			t.Errorf("%s: got %q, want %q: %v", c.script, got, c.want, err)
		}
	}
}

func TestBothArchitecturesHaveStaticPrograms(t *testing.T) {
	debian, err := openPool()
	if err != nil {
		t.Fatal(err)
	}

	for arch, machine := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		files, err := debian.unpack(arch)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"usr/bin/bash-static", "usr/bin/busybox"} {
			binary, err := elf.NewFile(bytes.NewReader(files[name].data))
			if err != nil || binary.Machine != machine || binary.Section(".interp") != nil {
				t.Errorf("%s is no static program for %s: %v", name, arch, err)
			}
		}
	}
}

func TestTheManualListsEachUtility(t *testing.T) {
	page, err := os.ReadFile("../../docs/compose.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(page), "### The shell and its utilities")
	for _, names := range utilities {
		for _, name := range names {
			if !strings.Contains(section, "`"+name+"`") {
				t.Errorf("the manual lacks %s", name)
			}
		}
	}
}
