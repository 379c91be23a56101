//go:build integration

package deploy

import (
	"archive/tar"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// image is the tag of the image once it was built.
var image string

// buildImage runs `make image` on the binary that is there, once.
var buildImage = sync.OnceValue(func() error {
	tag := fmt.Sprintf("turnout-test:%d", os.Getpid())
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if out, err := run(ctx, file(), "make", "--old-file", "build", "image", "IMAGE="+tag, "VERSION=1.2.3-test"); err != nil {
		return fmt.Errorf("make image: %w\n%s", err, out)
	}
	image = tag
	return nil
})

func needImage(t *testing.T) {
	t.Helper()
	binary(t)
	if err := buildImage(); err != nil {
		t.Fatal(err)
	}
}

// TestImage looks at everything that the image holds and says of itself.
func TestImage(t *testing.T) {
	t.Parallel()
	needImage(t)
	ctx := bounded(t)
	var about []struct {
		Config struct {
			User        string
			Entrypoint  []string
			Labels      map[string]string
			Volumes     map[string]struct{}
			Healthcheck struct{ Test []string }
		}
	}
	if err := json.Unmarshal([]byte(must(t, ctx, "docker", "image", "inspect", image)), &about); err != nil {
		t.Fatal(err)
	}
	c := about[0].Config
	if want := fmt.Sprintf("%d:%d", imageUser, imageUser); c.User != want {
		t.Errorf("user %q, want %s: a number, so that an orchestrator sees that it is not root", c.User, want)
	}
	if len(c.Healthcheck.Test) < 3 || !slices.Equal(c.Healthcheck.Test[:3], []string{"CMD", "/turnout", "health"}) {
		t.Errorf("health check %q: there is no shell, only the binary's own verb", c.Healthcheck.Test)
	}
	if c.Labels["org.opencontainers.image.version"] != "1.2.3-test" || c.Labels["org.opencontainers.image.title"] != "turnout" {
		t.Errorf("labels %v", c.Labels)
	}
	if _, ok := c.Volumes["/var/lib/turnout"]; !ok {
		t.Errorf("volumes %v", c.Volumes)
	}

	files, roots := contents(t, ctx)
	// What docker puts into every container is not the image's.
	for name := range files {
		if name == ".dockerenv" || strings.HasPrefix(name, "dev/") || slices.Contains([]string{"etc/hostname", "etc/hosts", "etc/resolv.conf", "etc/mtab"}, name) {
			delete(files, name)
		}
	}
	for name, h := range files {
		switch name {
		case "turnout", "etc/ssl/certs/ca-certificates.crt":
			if h.Uid != 0 || h.Mode&0o022 != 0 {
				t.Errorf("%s can be changed: user %d, mode %o", name, h.Uid, h.Mode)
			}
		case "usr/local/bin/turnout":
			if h.Typeflag != tar.TypeSymlink || h.Linkname != "/turnout" {
				t.Errorf("%s leads to %q", name, h.Linkname)
			}
		case "var/lib/turnout/":
			if h.Uid != imageUser || h.Gid != imageUser || h.Mode&0o777 != 0o700 {
				t.Errorf("%s: user %d, group %d, mode %o", name, h.Uid, h.Gid, h.Mode)
			}
		case "tmp/":
			if h.Mode&0o777 != 0o777 || h.Mode&0o1000 == 0 {
				t.Errorf("%s: mode %o", name, h.Mode)
			}
		default:
			if h.Typeflag != tar.TypeDir {
				t.Errorf("%s has no business in the image", name)
			}
		}
	}
	for _, name := range []string{"turnout", "usr/local/bin/turnout", "var/lib/turnout/", "tmp/"} {
		if files[name] == nil {
			t.Errorf("%s is missing", name)
		}
	}
	if pool := x509.NewCertPool(); !pool.AppendCertsFromPEM(roots) {
		t.Error("the authorities cannot be read")
	}
	out := must(t, ctx, "docker", "run", "--rm", "--read-only", "--cap-drop", "ALL", "--network", "none", image, "version")
	if !strings.Contains(out, "turnout ") {
		t.Errorf("version says %q", out)
	}
}

// contents returns what a container of the image has in its file system, by name, and the authorities of the system.
func contents(t *testing.T, ctx context.Context) (map[string]*tar.Header, []byte) {
	t.Helper()
	id := must(t, ctx, "docker", "create", image)
	t.Cleanup(func() { remove(t, id) })
	archive := filepath.Join(t.TempDir(), "image.tar")
	must(t, ctx, "docker", "export", "--output", archive, id)
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	files, roots := map[string]*tar.Header{}, []byte(nil)
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, roots
		}
		if err != nil {
			t.Fatal(err)
		}
		files[h.Name] = h
		if h.Name == "etc/ssl/certs/ca-certificates.crt" {
			if roots, err = io.ReadAll(r); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// remove takes a container away, with the volumes that have no name.
func remove(t *testing.T, id string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "docker", "rm", "--force", "--volumes", id).CombinedOutput(); err != nil {
		t.Errorf("remove container: %v\n%s", err, out)
	}
}
