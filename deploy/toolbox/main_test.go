//go:build unix

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	if commands[filepath.Base(os.Args[0])] != nil {
		main()
		os.Exit(0)
	}
	m.Run()
}

func TestScripts(t *testing.T) {
	bin := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name := range commands {
		if err := os.Symlink(self, filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	ln, err := exec.LookPath("ln")
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for _, c := range [][2]string{
		{`seq 12 | grep '^1\|9' | grep -vx 10 | tail -n 3 | head -2`, "9 11"},
		{`echo 'A.b c' | grep -iwF a.B | cut -d' ' -f2; seq 3 | wc -l; echo a | grep -q b || echo none`, "c 3 none"},
		{`seq 9 11 >f; sed -i '/9/d' f; sed 's|1|x|' f; sed 's/1/y/g' <f; sed 1h f || echo refused`, "x0 x1 y0 yy refused"},
		{`mkdir -p a/b; touch a/b/s; echo 'echo $X' >>a/b/s; chmod +x a/b/s; X=1 a/b/s; env X=2 sh a/b/s`, "1 2"},
		{`mkdir a b; echo 1 >a/f; cp a/f g; cp -r a g b; n=$(ls -la b | wc -l); ls -1 b; ls b/a/*; cat b/a/f; echo $n`, "a g b/a/f 1 3"},
		{`mkdir a; touch f; ls x || cp x f a || cp a b || cp -r a a || cp f f/x || rm a || rm -r x || rm -rf a/.. || ls a`, "f"},
		{`mkdir -p a/v1; echo 1 >a/v1/f; $LN -s v1 a/now; cp -r a b && cp -r a/. b && cat b/now/f`, "1"},
		{`mkdir -p a/b c/d; touch a/f; cp -r a/b/.. c/d; ls c/d`, "b f"},
		{`mkdir a b; echo 1 >a/f; $LN -s f b/f; cp -r a/. b || echo failed`, "failed"},
		{`echo 1 >f; $LN -s f l; cp f l || cp -P l f || cat f; cp l g; rm f; cat g`, "1 1"},
		{`mkdir a; touch a/f; $LN -s a l; rm -r l/ || ls l; rm l; ls`, "f a"},
		{`mkdir -p a/b; touch f ./-g h; rm -rf a x "" && rm -- f -g && ls`, "h"},
		{`(echo a:b; until test -f seen; do sleep 0.01; done) | grep a | cut -d: -f2 | head -1 | (grep -m1 b; touch seen)`, "b"},
		{`set -u; echo 'f() { SECONDS=50; until [ "$SECONDS" -gt 50 ]; do sleep 0.1; done; echo b; }' >lib; . ./lib; f >out &
end=$((SECONDS+1)); { while ((SECONDS < end)); do sleep 0.1; done; echo a; } | cat; wait; cat out`, "a b"},
		{`SECONDS=7000; false; echo $((SECONDS/1000)) $? SECONDS; eval '((SECONDS=0))'; [[ SECONDS -lt 999 ]] && echo reset`, "7 1 SECONDS reset"},
		{`umask 002; (umask 077; >a; mkdir b); >c; umask u=r || umask; ls -ld a b c | cut -d' ' -f1`, "0002 -rw------- drwx------ -rw-rw-r--"},
		{`echo a,,b-1 | tr -s , '\n' | tr '[:lower:]-' A-Z_; echo a.b | tr -dc 'a-z\012'; tr a || tr z-a b || echo refused`, "A B_1 ab refused"},
		{`date -ud @90 '+%F %T.%3N %s'; date -ud @0 -Iseconds; date +%Q || date -d 1 || echo no`, "1970-01-01 00:01:30.000 90 1970-01-01T00:00:00+00:00 no"},
		{`seq 9 10 | tee f | sort; echo 09 | tee -a f; sort -nru f; sort -k2 f || tee x/y || echo refused`, "10 9 09 10 9 refused"},
		{`echo "a 'b c' ''" | xargs -n2 sh -c 'echo $#' -; echo ' a b' | xargs -I{} echo -{}-; xargs -r echo no; xargs test; echo $?`, "2 1 -a b- 123"},
		{`mkdir d; echo 1 >a; echo 2 >b; mv -n b a; mv -f a c; mv b c d; mv x y || cat d/*; ls`, "2 1 d"},
		{`basename /a/b.sh .sh; basename a/; basename a-value -value; dirname ./a/b/ a /a /`, "b a a ./a . / /"},
		{`mkdir a; >a/f; chmod 777 a/f; until [ n -nt a ]; do touch n; done; cp -a a b; cp -p a/f g
			ls -td b g n | head -1; ls -l g | cut -d' ' -f1`, "n -rwxrwxrwx"},
		{`ls -A; touch .h a; until [ b -nt a ]; do touch b; done; ls -A; ls -t; ls -tr; ls -r; mkdir d; >d/f; ls -RF`, ".h a b b a a b b a ./a ./b ./d/ ./d/f"},
		{`echo a1b22 | grep -o '[0-9]*'; seq 2 | tail -n +1; seq 3 | tail -n+3`, "1 22 1 2 3"},
		{`seq 4 >f; sed -n '3,$p' f; sed -n /2/p f; sed 1,3d f; sed -n 's/\(1\)/\1\/&$x/p' f; sed 's/1/\1/' f || echo refused`, "3 4 2 4 1/1$x refused"},
		{`mkdir a b d; echo 1 >a/f; echo 2 >b/f; cp */f d || mv a/f b/f d || cat */f; cp -r a/. b/. d && cat d/f`, "1 2 2"},
		{`echo 1 >f; $LN -s f l; $LN -s f m; $LN f h; mv l f || mv h f || cat f; mv l m && cat m`, "1 1"},
		{`echo a >f; sed -in s/a/b/ f || cat f; sed -ni s/a/c/p f; cat f`, "a c"},
		{`seq 99 >f; /bin/sh -c 'ulimit -f 1; sed -i s/$/-far-too-long/ f' || tail -1 f; sed -i 1,98d f; sed -i s/9/123/ f; cat f`, "99 1239"},
		{`d=$'\001'; echo a | sed "s${d}a${d}b/${d}" | sed 's b c ' | sed sXcXdX`, "d/"},
		{`echo 1 >f; grep 1 f missing || tail f missing || echo failed`, "1 1 failed"},
		{`echo '*${X} $Y a^b$' | sed 's/${X}/1/' | sed 's/$Y/2/' | sed 's/a^b$$/3/' | sed 's/^*//'`, "1 2 3"},
		{`echo 'ab$c' | sed 's/\(^a\|c$\)/-/g' | sed 's/[^]$[:punct:]]/+/' | grep '^-+\$-$'`, "-+$-"},
		{`echo SASL_SSL | sed -E 's/SASL|SASL_SSL/x/'; echo a | sed 's/\<a/b/' || echo a | grep -v 'a\>' || echo refused`, "x refused"},
		{`seq 3 | grep -vxF "$(seq 2)"; seq 3 | grep $'1$\n^2'`, "3 1 2"},
		{`sh -c 'SECONDS=0.1; echo $SECONDS'; sh -c 'SECONDS="5s"; echo $SECONDS'; sh -c 'SECONDS=2; ((SECONDS*=2)); echo $SECONDS'`, "0.1 5s 4"},
		{`echo a=b | awk -F= -v x=1 '{ system("echo " $2 x); exit 3 }'; echo $?`, "b1 3"},
		{`bash -euo pipefail -c 'echo $0 $1; false | cat; echo on' a b; echo $?`, "a b 1"},
		{`timeout 0.1 sh -c 'sleep infinity & wait'; echo $?; timeout 1m sh -c 'exit 3'; echo $?`, "124 3"},
		{`export PORT=$$; exec sh -c 'test $PORT = $$ && echo replaced'`, "replaced"},
		{`set -e; trap 'echo no' TERM; trap 'echo end' INT EXIT; sleep 0 & wait $!`, "end"},
		{`nc -vz -w 9 127.0.0.1 $PORT && </dev/tcp/127.0.0.1/$PORT && echo >/dev/tcp/127.0.0.1/$PORT && echo open`, "open"},
		{`exec 6<>/dev/tcp/127.0.0.1/$PORT && exec 6>&- && echo open`, "open"},
		{`nc -z 127.0.0.1 99999 || </dev/tcp/127.0.0.1/99999 || exec 3<>/dev/tcp/127.0.0.1/99999 || echo closed`, "closed"},
	} {
		cmd := exec.Command(filepath.Join(bin, "sh"), "-c", c[0])
		cmd.Dir = t.TempDir()
		cmd.Env = []string{"PATH=" + bin, "LN=" + ln, fmt.Sprint("PORT=", listener.Addr().(*net.TCPAddr).Port)}
		out, err := cmd.Output()
		if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != c[1] {
			t.Errorf("%s: got %q, want %q: %v", c[0], got, c[1], err)
		}
	}
}

func TestTheManualListsEachUtility(t *testing.T) {
	page, err := os.ReadFile("../../docs/compose.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "### The shell and its utilities")
	for name := range commands {
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("the manual lacks %s", name)
		}
	}
}
