package api_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// send writes a request, or the beginning of one, on a connection of its own.
func send(t *testing.T, g *rig, text string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", g.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	return conn
}

// statusOf reads an answer, of which it returns the status and the header.
func statusOf(t *testing.T, conn net.Conn) (int, http.Header) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, resp.Header
}

// TestLargeBodiesAreBounded holds the first part of large bodies back in the API until it takes no more of them.
func TestLargeBodiesAreBounded(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	const size = 1 << 20
	head := fmt.Sprintf("PUT /v1/devices/d HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", size)
	most := strings.Repeat(" ", size-2)
	var held []net.Conn
	for range 8 {
		held = append(held, send(t, g, head+most))
	}
	// The first 4 KiB of each do not count. A request that is being refused has its part until its answer is written.
	onlyHeld := func() bool { return g.BodyBytes() == 8*(size-2-4<<10) }
	await.True(t, "the others gone", onlyHeld)
	refused := func() bool {
		status, h := statusOf(t, send(t, g, head+most+"{}"))
		if status == 503 && h.Get("Retry-After") != "1" {
			t.Errorf("refused with %v", h)
		}
		return status == 503
	}
	if !refused() {
		t.Error("a ninth large request was not refused")
	}
	await.True(t, "the others gone", onlyHeld)
	if status, _, body := g.do(t, call{method: "PUT", path: "/v1/devices/small", body: "{}"}); status != 200 {
		t.Errorf("a small request beside large ones: %d %s", status, body)
	}
	for _, conn := range held {
		io.WriteString(conn, "{}")
		if status, _ := statusOf(t, conn); status != 200 {
			t.Errorf("a large request: %d", status)
		}
	}
	await.True(t, "a place", func() bool { return !refused() })
}

// TestTooManyValues: two bytes of JSON can become a hundred in memory.
func TestTooManyValues(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	for _, list := range []string{`"",`, `1,`, `{},`, `[],`} {
		body := `{"management_urls":[` + strings.Repeat(list, 5000) + `""]}`
		if status, _, text := g.do(t, call{method: "PUT", path: "/v1/clusters/west", body: body}); status != 422 || !strings.Contains(text, "may have 4096 values") {
			t.Errorf("%s: %d %.200s", list, status, text)
		}
	}
}

// TestProbesAmongSlowClients takes all connections that there are, in the ways in which slow clients do, and then asks as a load balancer does.
func TestProbesAmongSlowClients(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"silent":        "",
		"slow header":   "GET /v1/status HTTP/1.1\r\nHost: localhost\r\nX-Slow: ",
		"idle":          "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
		"slow body":     "PUT /v1/devices/d HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 10\r\n\r\n{",
		"unwanted body": "GET /v1/status HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t)
			for range 2124 {
				send(t, g, text)
			}
			for _, path := range []string{"/healthz", "/readyz"} {
				if status, _ := statusOf(t, send(t, g, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\n\r\n")); status != 200 {
					t.Errorf("%s: %d", path, status)
				}
			}
		})
	}
}

// TestEmptyChunkedBody: some proxies send GET and DELETE with a body of unknown length that is empty.
func TestEmptyChunkedBody(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.west(t)
	g.do(t, call{method: "PUT", path: "/v1/devices/d", body: `{"cluster":"west"}`})
	for _, tt := range []struct {
		request, body string
		status        int
	}{
		{"GET /v1/devices/d", "0\r\n\r\n", 200},
		{"HEAD /v1/devices/d", "0\r\n\r\n", 200},
		{"GET /readyz", "0\r\n\r\n", 200},
		{"GET /v1/devices/d", "2\r\n{}\r\n0\r\n\r\n", 400},
		{"DELETE /v1/devices/d", "2\r\n{}\r\n0\r\n\r\n", 400},
		{"DELETE /v1/devices/d", "no chunk\r\n", 400},
		{"DELETE /v1/devices/d", "0\r\nTrailer: x\r\n\r\n", 200},
	} {
		conn := send(t, g, tt.request+" HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"+tt.body)
		if tt.request[:4] == "HEAD" {
			line, err := bufio.NewReader(conn).ReadString('\n')
			if err != nil || !strings.Contains(line, " 200 ") {
				t.Errorf("%s: %q, %v", tt.request, line, err)
			}
			continue
		}
		if status, _ := statusOf(t, conn); status != tt.status {
			t.Errorf("%s with %q: %d, want %d", tt.request, tt.body, status, tt.status)
		}
	}
}

// TestMediaTypeSpelling: media types have no case, and may have space in front of their parameters (RFC 9110 §8.3.1).
func TestMediaTypeSpelling(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.west(t)
	for path, types := range map[string][]string{
		"/v1/devices/d":      {"Application/JSON", "APPLICATION/JSON; charset=UTF-8", "application/json ; charset=utf-8"},
		"/v1/devices:import": {"Application/X-NDJSON", "TEXT/csv"},
		"/v1/devices:remove": {"Application/X-NDJSON"},
	} {
		for _, media := range types {
			c := call{method: "PUT", path: path, body: "{}", header: http.Header{"Content-Type": {media}}}
			if path != "/v1/devices/d" {
				c.method, c.body = "POST", `{"key":"k"}`
			}
			if strings.HasPrefix(media, "TEXT") {
				c.body = "key,cluster\nk,west\n"
			}
			if status, _, text := g.do(t, c); status != 200 {
				t.Errorf("%s as %s: %d %s", path, media, status, text)
			}
		}
	}
}

// TestImportsAreBounded begins imports until there are too many, and then ends one.
func TestImportsAreBounded(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	// begun returns when the API reads the list: with Expect, it says so.
	begun := func() net.Conn {
		conn := send(t, g, "POST /v1/devices:import HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/x-ndjson\r\n"+
			"Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n")
		if status, _ := statusOf(t, conn); status != 100 {
			t.Fatalf("an import begins: %d", status)
		}
		return conn
	}
	ended := func(conn net.Conn) int {
		io.WriteString(conn, "c\r\n{\"key\":\"k\"}\n\r\n0\r\n\r\n")
		status, _ := statusOf(t, conn)
		return status
	}
	var held []net.Conn
	for range 32 {
		held = append(held, begun())
	}
	if status := ended(begun()); status != 503 {
		t.Errorf("one import too many: %d", status)
	}
	for _, conn := range held {
		if status := ended(conn); status != 200 {
			t.Errorf("an import that had begun: %d", status)
		}
	}
	if status := ended(begun()); status != 200 {
		t.Errorf("an import afterwards: %d", status)
	}
}
