package signedhttp

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const secret = "0123456789abcdef"

// TestLastReloadCounts: a file is replaced while it is being read, and read again at once.
func TestLastReloadCounts(t *testing.T) {
	w := &Sender{SecretFile: filepath.Join(t.TempDir(), "secret")}
	path, next := w.SecretFile, filepath.Join(t.TempDir(), "next")
	if err := errors.Join(unix.Mkfifo(path, 0o600), os.WriteFile(next, []byte("next "+secret), 0o600)); err != nil {
		t.Fatal(err)
	}
	read := make(chan error, 2)
	go func() { read <- w.Reload() }()
	old, err := os.OpenFile(path, os.O_WRONLY, 0) // when it is being read
	if err = errors.Join(err, os.Rename(next, path)); err != nil {
		t.Fatal(err)
	}
	go func() { read <- w.Reload() }()
	select {
	case err = <-read:
		read <- err
	case <-time.After(50 * time.Millisecond): // it may have to wait for the first one
	}
	_, err = old.WriteString(secret)
	if err = errors.Join(err, old.Close(), <-read, <-read); err != nil || string(w.current.Load().secret) != "next "+secret {
		t.Errorf("the secret is %q, %v", w.current.Load().secret, err)
	}
}

func TestSecretWithByteOrderMark(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte("\ufeff0123456789abcdef\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if secret, err := ReadSecret("webhook.secret_file", path); err != nil || string(secret) != "0123456789abcdef" {
		t.Errorf("a secret with a byte order mark: %q, %v", secret, err)
	}
}
