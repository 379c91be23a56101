//go:build integration

package deploy

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// goEnv is an environment in which the go command fetches the modules of other people from this machine's cache, and ours from origin.
func goEnv(t *testing.T, origin, work string) []string {
	t.Helper()
	cache := must(t, bounded(t), "go", "env", "GOMODCACHE")
	return []string{
		"GOPATH=" + work, "GOMODCACHE=" + filepath.Join(work, "modules"), "GOBIN=" + filepath.Join(work, "bin"),
		"GOPROXY=file://" + filepath.ToSlash(filepath.Join(cache, "cache", "download")), "GOSUMDB=off", "GOPRIVATE=github.com/turnout-mqtt/turnout",
		"GOFLAGS=-trimpath -modcacherw", "CGO_ENABLED=0", "GOTOOLCHAIN=local", // as `make release`, so that little has to be compiled
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url." + origin + ".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/turnout-mqtt/turnout",
	}
}

// TestGoInstall installs both programs from a Git server, which is a local repository here, and runs them.
func TestGoInstall(t *testing.T) {
	t.Parallel()
	const version = "v0.99.0"
	ctx, work := bounded(t), t.TempDir()
	origin := filepath.Join(work, "origin.git")
	root, err := filepath.Abs(file())
	if err != nil {
		t.Fatal(err)
	}
	must(t, ctx, "git", "clone", "--quiet", "--bare", root, origin)
	must(t, ctx, "git", "-C", origin, "tag", version, must(t, ctx, "git", "-C", root, "rev-parse", "HEAD"))
	env := goEnv(t, origin, work)
	for _, name := range []string{"turnout", "turnout-demo"} {
		must(t, ctx, "env", append(env, "go", "install", "github.com/turnout-mqtt/turnout/cmd/"+name+"@"+version)...)
	}
	if got, want := must(t, ctx, filepath.Join(work, "bin", "turnout"), "version"), "turnout "+version+" "; !strings.HasPrefix(got, want) {
		t.Errorf("%q, want %q first", got, want)
	}
	must(t, ctx, filepath.Join(work, "bin", "turnout-demo"), "--once")
}

// TestOldImportPath compiles and runs a program that imports the client as turnout/api/client, by a replace directive.
func TestOldImportPath(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs(file())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module example\n\ngo 1.26\n\nrequire turnout v0.0.0\n\nreplace turnout => " + root + "\n",
		"main.go": `package main

import (
	"fmt"

	"turnout/api/client"
)

func main() {
	c, err := client.New(client.Options{URL: "http://127.0.0.1:8080"})
	if err != nil {
		panic(err)
	}
	c.Close()
	fmt.Println("compiled")
}
`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, err := run(bounded(t), dir, "env", "GOPROXY=off", "GOSUMDB=off", "GOFLAGS=-mod=mod -trimpath", "go", "run", ".")
	if err != nil || out != "compiled" {
		t.Errorf("%v: %s", err, out)
	}
}

// TestMakeInstall installs into a directory, and removes all of it again.
func TestMakeInstall(t *testing.T) {
	t.Parallel()
	ctx, dir := bounded(t), t.TempDir()
	flags := []string{"-C", file(), "DESTDIR=" + dir, "PREFIX=/opt/turnout"}
	must(t, ctx, "make", append(flags, "install")...)
	must(t, ctx, filepath.Join(dir, "opt/turnout/bin/turnout"), "version")
	for _, name := range []string{"share/man/man1/turnout.1", "share/zsh/site-functions/_turnout", "share/doc/turnout/examples/turnout.yaml", "share/doc/turnout/docs/reference/configuration.md"} {
		if _, err := os.Stat(filepath.Join(dir, "opt/turnout", name)); err != nil {
			t.Error(err)
		}
	}
	if runtime.GOOS == "linux" {
		unit, err := os.ReadFile(filepath.Join(dir, "opt/turnout/lib/systemd/system/turnout.service"))
		if err != nil || !strings.Contains(string(unit), "ExecStart=/opt/turnout/bin/turnout serve") {
			t.Errorf("unit: %v\n%s", err, unit)
		}
	}
	must(t, ctx, "make", append(flags, "uninstall")...)
	if left := must(t, ctx, "find", dir, "-type", "f"); left != "" {
		t.Errorf("left behind:\n%s", left)
	}
}
