//go:build integration

package capped

import (
	"archive/zip"
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestGatewayOutlivesHogs(t *testing.T) {
	g := startGateway(t)
	if got := g.readMetric(t, `memory_budget_bytes{pool="connects"}`); got != 32<<20 {
		t.Fatalf("the pool has %v bytes, which does not follow from the container's limit", got)
	}
	established := logIn(t, g.plain, "established")
	run := func(name, pool string, hog func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			refusals := `memory_budget_refusals_total{pool="` + pool + `"}`
			before := g.readMetric(t, refusals)
			hog(t)
			await.True(t, "a refusal", func() bool { return g.readMetric(t, refusals) > before })
			established.exchange(t, mqtt.AppendPing(nil), mqtt.PINGRESP)
			logIn(t, g.plain, "new-device")
			logIn(t, g.apps, "new-application")
			g.logPeak(t)
		})
		await.True(t, "an empty pool after "+name, func() bool {
			return g.readMetric(t, `memory_budget_used_bytes{pool="`+pool+`"}`) == 0
		})
	}
	large := makeConnect("large", 65000)
	run("CONNECTs", "connects", func(t *testing.T) {
		flood(t, g.plain, 9500, large[:len(large)-1])
		secured := tls.Client(dial(t, g.tls), &tls.Config{InsecureSkipVerify: true})
		wrap(secured).exchange(t, makeConnect("with-token", 3000), mqtt.CONNACK)
		await.Nil(t, "room for a large CONNECT", func() error {
			c := dial(t, g.plain)
			_, _ = c.Write(large)
			answer := make([]byte, 4)
			if _, err := io.ReadFull(c, answer); err != nil || answer[3] != 0 {
				return fmt.Errorf("got %x, %v", answer, err)
			}
			return nil
		})
	})
	run("logins of applications", "connects", func(t *testing.T) { flood(t, g.apps, 600, large[:len(large)-1]) })
	run("WebSocket upgrades", "connects", func(t *testing.T) {
		flood(t, g.ws, 4500, []byte("GET /mqtt HTTP/1.1\r\nCookie: "+strings.Repeat("x", 8000)))
	})
	run("TLS handshakes", "connects", func(t *testing.T) {
		record := slices.Concat([]byte{22, 3, 1, 0x3C, 0}, []byte{1, 0, 0xFF, 0xFF}, make([]byte, 0x3C00-4))
		flood(t, g.tls, 600, bytes.Repeat(record, 4)) // most of a ClientHello of 64 KiB
	})
	run("TLS records", "connects", func(t *testing.T) {
		for range 800 {
			c := dial(t, g.tls)
			config := &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
			if tls.Client(c, config).Handshake() == nil {
				_, _ = c.Write(append([]byte{23, 3, 3, 0x40, 0}, make([]byte, 0x4000-1)...))
			}
		}
	})
	run("bytes behind a CONNECT", "connects", func(t *testing.T) {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		t.Cleanup(func() { silent.Close() })
		g.runCommand(t, "cluster add silent --force --node s="+silent.Addr().String())
		g.runCommand(t, "device assign eager silent")
		flood(t, g.plain, 700, append(makeConnect("eager", 0), make([]byte, 60000)...))
	})
	run("slow applications", "messages", g.stallApplications)
	run("workbooks", "uploads", g.uploadWorkbooks)
	for _, series := range []string{
		`alarm{alarm="memory_budget"}`, `connects_total{listener="plain",result="memory"}`,
		`application_disconnects_total{listener="apps",reason="memory"}`,
	} {
		if g.readMetric(t, series) == 0 {
			t.Errorf("%s is 0", series)
		}
	}
}

// stallApplications lets 24 applications stall on three large messages, which another one must still get.
func (g *gateway) stallApplications(t *testing.T) {
	image, publisher := make([]byte, 8_000_000), logIn(t, g.broker, "publisher")
	for _, model := range []string{"a", "b", "c"} {
		p := packet.Publish{Topic: []byte("firmware/" + model), Payload: image, QoS: 1, ID: 1, Retain: true}
		publisher.exchange(t, p.Append(nil, mqtt.V311), mqtt.PUBACK)
	}
	var app client
	for i := range 25 {
		app = logIn(t, g.apps, fmt.Sprint("app-", i))
		app.exchange(t, []byte("\x82\x0f\x00\x01\x00\x0afirmware/#\x01"), mqtt.SUBACK)
	}
	for range 3 {
		if !bytes.HasSuffix(app.exchange(t, nil, mqtt.PUBLISH), image) {
			t.Error("the message is damaged")
		}
	}
}

func (g *gateway) uploadWorkbooks(t *testing.T) {
	upload := func(book []byte, want string) {
		url := "http://" + g.api + "/v1/devices:import?dry_run=true&cluster=west"
		answer, err := http.Post(url, "application/octet-stream", bytes.NewReader(book))
		if err != nil {
			t.Error(err)
			return
		}
		defer answer.Body.Close()
		if text, _ := io.ReadAll(answer.Body); !bytes.Contains(text, []byte(want)) {
			t.Errorf("got %s %s, want %q", answer.Status, text, want)
		}
	}
	var both sync.WaitGroup
	both.Go(func() { upload(makeWorkbook(1, 6_000_000), "too much memory") })
	both.Go(func() { upload(makeWorkbook(1, 400_000), "memory budget") })
	both.Wait()
	upload(makeWorkbook(100_000, 1), `"new":100000`)
}

func makeWorkbook(devices, styles int) []byte {
	const schemas = "http://schemas.openxmlformats.org/"
	const main, links = ` xmlns="` + schemas + `spreadsheetml/2006/main"`, schemas + "officeDocument/2006/relationships"
	link := func(kind, target string) string {
		return `<Relationships xmlns="` + schemas + `package/2006/relationships"><Relationship Id="r1" Type="` +
			links + kind + `" Target="` + target + `"/></Relationships>`
	}
	var rows, keys, out bytes.Buffer
	for i := range devices + 1 {
		fmt.Fprintf(&rows, `<row r="%d"><c r="A%[1]d" t="s"><v>%d</v></c></row>`, i+1, i)
		fmt.Fprintf(&keys, "<si><t>pump-%d</t></si>", i)
	}
	w := zip.NewWriter(&out)
	for name, text := range map[string]string{
		"_rels/.rels":                link("/officeDocument", "xl/workbook.xml"),
		"xl/_rels/workbook.xml.rels": link("/worksheet", "worksheets/sheet1.xml"),
		"xl/worksheets/sheet1.xml":   "<worksheet" + main + "><sheetData>" + rows.String() + "</sheetData></worksheet>",
		"xl/sharedStrings.xml":       "<sst" + main + "><si><t>key</t></si>" + keys.String() + "</sst>",
		"xl/styles.xml":              "<styleSheet" + main + "><cellXfs>" + strings.Repeat("<xf/>", styles) + "</cellXfs></styleSheet>",
		"xl/workbook.xml": "<workbook" + main + ` xmlns:r="` + links +
			`"><sheets><sheet name="S" sheetId="1" r:id="r1"/></sheets></workbook>`,
	} {
		part, _ := w.Create(name)
		_, _ = io.WriteString(part, text)
	}
	_ = w.Close()
	return out.Bytes()
}

func dial(t *testing.T, address string) net.Conn {
	c, err := net.Dial("tcp", address)
	check(t, err)
	t.Cleanup(func() { c.Close() })
	_ = c.(*net.TCPConn).SetLinger(0) // leaves no port in TIME_WAIT
	_ = c.SetDeadline(time.Now().Add(5 * time.Minute))
	return c
}

// flood opens connections that send the same bytes and then stay silent.
func flood(t *testing.T, address string, count int, sent []byte) {
	for range count {
		_, _ = dial(t, address).Write(sent) // the gateway may have refused it already
	}
}

func makeConnect(id string, passwordBytes int) []byte {
	return mqtt.AppendConnect(nil, mqtt.Connect{
		Version: mqtt.V311, CleanStart: true, ClientID: []byte(id),
		HasUsername: true, Username: []byte("user"), HasPassword: true, Password: bytes.Repeat([]byte("x"), passwordBytes),
	})
}

type client struct {
	net.Conn
	in *bufio.Reader
}

func wrap(c net.Conn) client { return client{c, bufio.NewReader(c)} }

func logIn(t *testing.T, address, id string) client {
	t.Helper()
	c := wrap(dial(t, address))
	c.exchange(t, makeConnect(id, 8), mqtt.CONNACK)
	return c
}

// exchange sends bytes and returns the body of the next packet.
func (c client) exchange(t *testing.T, sent []byte, want mqtt.PacketType) []byte {
	t.Helper()
	_, err := c.Write(sent)
	check(t, err)
	h, err := packet.ReadHeader(c.in)
	check(t, err)
	body, err := packet.ReadBody(c.in, h)
	check(t, err)
	if h.Type() != want || want == mqtt.CONNACK && body[1] != 0 {
		t.Fatalf("got %s %.8x, want %s", h.Type(), body, want)
	}
	return body
}
