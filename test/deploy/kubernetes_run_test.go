//go:build integration

package deploy

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// mounted is a directory as the kubelet fills it from a Secret or a ConfigMap: root owns the files, their group may read them, and each is a link
// through ..data, which is swapped for the next version of all.
type mounted struct {
	dir     string
	version int
}

func (m *mounted) write(t *testing.T, files map[string]string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m.version++
	next := fmt.Sprintf("..%d", m.version)
	check(os.MkdirAll(filepath.Join(m.dir, next), 0o755))
	for name, text := range files {
		path := filepath.Join(m.dir, next, name)
		check(os.WriteFile(path, []byte(text), 0o440))
		check(os.Chown(path, 0, imageUser))
		if m.version == 1 {
			check(os.Symlink(filepath.Join("..data", name), filepath.Join(m.dir, name)))
		}
	}
	check(os.Symlink(next, filepath.Join(m.dir, "..data_tmp")))
	check(os.Rename(filepath.Join(m.dir, "..data_tmp"), filepath.Join(m.dir, "..data")))
}

// newCertificate makes the files of the Secret turnout-server, with a common name to tell them apart.
func newCertificate(t *testing.T, ctx context.Context, name string) map[string]string {
	t.Helper()
	dir := t.TempDir()
	must(t, ctx, program(t, "openssl"), "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN="+name,
		"-keyout", filepath.Join(dir, "tls.key"), "-out", filepath.Join(dir, "tls.crt"), "-addext", "subjectAltName = DNS:localhost, DNS:turnout-admin")
	files := texts(t, dir)
	files["ca.crt"] = files["tls.crt"]
	return files
}

// TestKubernetesGatewaysRun starts the image as deploy/kubernetes describes the pods: with their configuration, environment, Secrets, user and
// names. The gateways found a cluster, and serve a renewed certificate without a restart or a signal.
func TestKubernetesGatewaysRun(t *testing.T) {
	t.Parallel()
	needImage(t)
	ctx := bounded(t)
	o := loadObjects(t)
	set, c := only(t, o.sets), container(t, o)
	prefix := fmt.Sprintf("turnout-kubernetes-%d", os.Getpid())
	must(t, ctx, "docker", "network", "create", prefix)
	t.Cleanup(func() { _, _ = run(context.Background(), "", "docker", "network", "rm", prefix) })

	secrets, peers, token := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "token")
	pods := []string{"turnout-0", "turnout-1", "turnout-2"}
	must(t, ctx, binary(t), append([]string{"gateway", "init-tls", "--dir", peers}, pods...)...)
	peer := texts(t, peers)
	delete(peer, "ca.key")
	secret, hash, _ := strings.Cut(must(t, ctx, binary(t), "token", "new", "--name", "admin", "--role", "admin"), "\n")
	if err := os.WriteFile(token, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	server := &mounted{dir: filepath.Join(secrets, "server")}
	server.write(t, newCertificate(t, ctx, "first"))
	(&mounted{dir: filepath.Join(secrets, "peer")}).write(t, peer)
	(&mounted{dir: filepath.Join(secrets, "tokens")}).write(t, map[string]string{"tokens.yaml": hash})
	(&mounted{dir: filepath.Join(secrets, "brokers")}).write(t, nil)
	(&mounted{dir: filepath.Join(secrets, "config")}).write(t, only(t, o.configs).Data)

	for _, pod := range pods {
		name := prefix + "-" + pod
		t.Cleanup(func() {
			if t.Failed() {
				out, _ := run(context.Background(), "", "docker", "logs", name)
				t.Logf("log of %s:\n%s", pod, out)
			}
			remove(t, name)
		})
		options := append([]string{"run", "--detach", "--name", name, "--network", prefix, "--publish", "127.0.0.1::8080", "--publish", "127.0.0.1::8883"},
			podOptions(t, set.Spec.Template.Spec, c, pod, set.Spec.ServiceName, secrets)...)
		must(t, ctx, "docker", append(append(options, image), c.Args...)...)
	}
	for _, pod := range pods {
		eventually(t, ctx, pod+" to be ready", func() (bool, string) {
			out, err := run(ctx, "", "docker", "exec", prefix+"-"+pod, "turnout", "health", "--ready")
			return err == nil, out
		})
	}
	first := prefix + "-" + pods[0]
	_, port, _ := strings.Cut(published(t, ctx, first, "8080"), ":")
	eventually(t, ctx, "three voters", func() (bool, string) {
		out, err := run(ctx, "", binary(t), "gateway", "list", "--output", "json", "--url", "https://localhost:"+port, "--ca-file", filepath.Join(server.dir, "ca.crt"),
			"--token-file", token)
		return err == nil && voters(3)(out), out
	})
	if name := served(t, published(t, ctx, first, "8883")); name != "first" {
		t.Errorf("devices see the certificate of %q", name)
	}
	server.write(t, newCertificate(t, ctx, "second"))
	for _, port := range []string{"8883", "8080"} {
		eventually(t, ctx, "the renewed certificate at port "+port, func() (bool, string) {
			name := served(t, published(t, ctx, first, port))
			return name == "second", name
		})
	}
}

// podOptions are those of `docker run` for a pod in the namespace iot.
func podOptions(t *testing.T, spec corev1.PodSpec, c corev1.Container, pod, service, secrets string) []string {
	t.Helper()
	out := []string{"--hostname", pod, "--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges", "--tmpfs", "/tmp",
		"--user", fmt.Sprintf("%d:%d", *spec.SecurityContext.RunAsUser, *spec.SecurityContext.RunAsGroup)}
	for _, alias := range []string{pod + "." + service, pod + "." + service + ".iot.svc"} {
		out = append(out, "--network-alias", alias)
	}
	for _, s := range spec.SecurityContext.Sysctls {
		out = append(out, "--sysctl", s.Name+"="+s.Value)
	}
	for _, e := range podEnvironment(t, c, pod) {
		out = append(out, "--env", strings.ReplaceAll(e, "10.1.2.3", pod+"."+service)) // docker gives the address later
	}
	for _, m := range c.VolumeMounts {
		if m.ReadOnly {
			out = append(out, "--volume", filepath.Join(secrets, m.Name)+":"+m.MountPath+":ro")
		}
	}
	return out
}

// served is the common name in the certificate of a server.
func served(t *testing.T, address string) string {
	t.Helper()
	c, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0].Subject.CommonName
}
