package dial

import (
	"crypto/x509"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// maxCABytes bounds the PEM text behind a reference.
const maxCABytes = 1 << 20

// ReadCA reads the CA certificates behind a reference. The caller adds the reference to the error.
func ReadCA(ref string) ([]*x509.Certificate, error) {
	text, err := ReadReference(ref, maxCABytes+1)
	if err != nil {
		return nil, err
	}
	if len(text) > maxCABytes {
		return nil, errors.New("is longer than 1 MiB")
	}
	return textfile.Certificates(text)
}

// ReadReference reads "env:NAME", or at most limit bytes of "file:/path". Anybody who may change clusters can set a
// reference. So it must not block on a pipe or read an endless device, and no error may show what was found.
func ReadReference(ref string, limit int64) ([]byte, error) {
	if name, ok := strings.CutPrefix(ref, "env:"); ok {
		if v, ok := os.LookupEnv(name); ok {
			return []byte(v), nil
		}
		return nil, errors.New("is not set")
	}
	path, ok := strings.CutPrefix(ref, "file:")
	if !ok {
		return nil, errors.New("is not a reference")
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if st, err := f.Stat(); err != nil || !st.Mode().IsRegular() {
		return nil, errors.New("is not a regular file")
	}
	return io.ReadAll(io.LimitReader(f, limit))
}
