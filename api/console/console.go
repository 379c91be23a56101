// Package console is the web console: static files that a gateway serves from its own binary. They are semantic HTML, one stylesheet and ES modules, used
// as they are, without a build step and without code of others. Everything that the pages show or change goes through the admin API under /v1, with the
// token of the user, so the console can do nothing that the command line cannot.
//
// The package owns the files, their addresses and the content security policy. It refuses to know anything about devices or gateways.
//
// README.md says how to add a page.
package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
)

// Path is where the console is served.
const Path = "/console"

// policy lets the pages load nothing but the files of this package and answers of this gateway. Trusted types keep scripts from turning text into HTML.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
	"frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

//go:embed static
var static embed.FS

// versionMark stands for the version in addresses of index.html.
const versionMark = "VERSION"

// rootMark stands for the way from a view to the root of the admin API. Addresses are relative, so that a reverse proxy
// can publish the console under any path.
const rootMark = "ROOT/"

// maxDepth is more levels than the address of any view has.
const maxDepth = 16

// file is a file as it is sent.
type file struct {
	kind         string
	text, packed []byte // packed with gzip
}

// site has all files by their path below static.
type site struct {
	version string // changes with every file, so that browsers can keep what they have
	files   map[string]*file
}

var load = sync.OnceValues(func() (*site, error) {
	s := &site{files: map[string]*file{}}
	sum := sha256.New()
	err := fs.WalkDir(static, "static", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := static.ReadFile(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(sum, "%s %d\n", name, len(b))
		sum.Write(b)
		s.files[strings.TrimPrefix(name, "static/")] = &file{kind: kind(name), text: b}
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.version = hex.EncodeToString(sum.Sum(nil)[:8])
	index := s.files["index.html"]
	index.text = bytes.ReplaceAll(index.text, []byte(versionMark), []byte(s.version))
	for _, f := range s.files {
		var b bytes.Buffer
		w, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
		if err == nil {
			_, err = w.Write(f.text)
		}
		if err == nil {
			err = w.Close()
		}
		if err != nil {
			return nil, err
		}
		f.packed = b.Bytes()
	}
	return s, nil
})

// kind returns a media type, whatever the system believes about the ending.
func kind(name string) string {
	switch path.Ext(name) {
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	case ".html":
		return "text/html; charset=utf-8"
	}
	return "application/octet-stream"
}

// ServeHTTP answers a GET below [Path]. Files are below /console/files/VERSION; every other path is a view of the console, and gets its page.
func ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s, err := load()
	if err != nil {
		http.Error(w, "the gateway could not read its console", http.StatusInternalServerError)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Vary", "Accept-Encoding")
	f := s.files["index.html"]
	if below, ok := strings.CutPrefix(r.URL.Path, Path+"/files/"); ok {
		version, name, _ := strings.Cut(below, "/")
		if f = s.files[name]; f == nil {
			http.Error(w, "there is no such file", http.StatusNotFound)
			return
		}
		// During an upgrade a page of one release may ask a gateway of another one for its files. It gets what is there, but must not keep it.
		if version == s.version {
			h.Set("Cache-Control", "public, max-age=31536000, immutable")
		}
	}
	h.Set("Content-Type", f.kind)
	body := f.text
	if f == s.files["index.html"] {
		depth := min(strings.Count(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/"), maxDepth)
		body = bytes.ReplaceAll(body, []byte(rootMark), []byte(strings.Repeat("../", depth)))
	} else if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.packed
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // an error means that the browser is gone
}
