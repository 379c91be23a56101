package event

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestKeyUpdatesAreBounded has a peer ask for one new key after another. As long as it takes the answers it may; one that reads nothing does
// not fill the memory with them.
func TestKeyUpdatesAreBounded(t *testing.T) {
	t.Parallel()
	const round, answer = 1000, 27 // bytes of a KeyUpdate as a record
	onEach(t, func(t *testing.T, g *Group) {
		config := serverConfig(t)
		config.SessionTicketsDisabled = true // so that answers are all that is sent
		ends, stuffed := make(chan error, 1), make(chan struct{}, 1)
		addr := serveTLS(t, g, config, func(c *Conn, _ Events) {
			for {
				n, err := c.Read(c.Loop().Buffer())
				if err == ErrAgain {
					return
				}
				if err != nil {
					c.Close()
					ends <- err
					return
				}
				if bytes.IndexByte(c.Loop().Buffer()[:n], 's') >= 0 {
					_ = c.Write(make([]byte, 16<<20)) // more than the kernel takes
					stuffed <- struct{}{}
				}
			}
		})
		p := dialUpdater(t, addr)
		ask := func() {
			for i := range round {
				if i%16 == 0 { // crypto/tls takes no more than that without data in between
					p.send(23, []byte{'d'})
				}
				p.update()
			}
			p.flush()
		}
		for range 2 * mostAnswers / (round * answer) {
			ask()
			if _, err := io.ReadFull(p.conn, make([]byte, round*answer)); err != nil {
				t.Fatal(err)
			}
		}
		p.send(23, []byte{'s'})
		p.flush()
		wait(t, stuffed, "the peer to have enough")
		for range 2 * mostAnswers / (round * answer) {
			ask()
		}
		p.send(21, []byte{1, 0}) // close_notify
		p.flush()
		if err := wait(t, ends, "the end"); !errors.Is(err, errAnswers) {
			t.Errorf("ended with %v", err)
		}
	})
}

// TestTinyRecordsTakeTurns has a peer send very many records of one byte, beside a connection that always has something to do: that one has its
// turn after no more than two rounds' worth of them.
func TestTinyRecordsTakeTurns(t *testing.T) {
	const records = 50 * mostRecords
	onEach(t, func(t *testing.T, g *Group) {
		config := serverConfig(t)
		var came, seen, most int // of the loop alone
		busy, done := make(chan struct{}), make(chan struct{})
		noteBusy := sync.OnceFunc(func() { close(busy) })
		_, beside := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			c.SetHandler(handler(func(c *Conn, _ Events) {
				noteBusy()
				most, seen = max(most, came-seen), came
				if came < records {
					c.Resume() // reads nothing: there is always something
					return
				}
				c.Close()
				close(done)
			}))
		})
		addr := serveTLS(t, g, config, func(c *Conn, _ Events) {
			for {
				n, err := c.Read(c.Loop().Buffer())
				if came += n; err != nil {
					return
				}
			}
		})
		if _, err := dial(t, beside).Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		wait(t, busy, "the other connection") // or all records could be read before it is accepted
		p := dialUpdater(t, addr)
		for range records {
			p.send(23, []byte{'d'})
		}
		p.flush()
		wait(t, done, "all records")
		if most > 2*mostRecords {
			t.Errorf("%d records were read in one go", most)
		}
	}, func(o *Options) { o.Loops = 1 })
}

// serveTLS accepts connections, whose handler is h behind the handshake, and returns the address.
func serveTLS(t *testing.T, g *Group, config *tls.Config, h func(*Conn, Events)) string {
	t.Helper()
	_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
		c.StartMovableTLS(config, true, usesMovableTLS(t), time.Now().Add(patience), func(_ *tls.ConnectionState, err error) {
			if err != nil {
				t.Error(err)
				c.Close()
				return
			}
			c.SetHandler(handler(h))
		})
	})
	return addr
}

// updater is a TLS 1.3 client that writes its records itself: crypto/tls never asks for a KeyUpdate.
type updater struct {
	t      *testing.T
	conn   net.Conn
	secret []byte
	seal   cipher.AEAD
	iv     []byte
	seq    uint64
	out    bytes.Buffer
}

func dialUpdater(t *testing.T, addr string) *updater {
	t.Helper()
	var keys strings.Builder
	p := &updater{t: t, conn: dial(t, addr)}
	c := tls.Client(p.conn, &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13, KeyLogWriter: &keys})
	if err := c.Handshake(); err != nil {
		t.Fatal(err)
	}
	if s := c.ConnectionState().CipherSuite; s != tls.TLS_AES_128_GCM_SHA256 {
		t.Fatalf("agreed on %s, as without AES in the processor; updater has AES-128-GCM alone", tls.CipherSuiteName(s))
	}
	for line := range strings.Lines(keys.String()) {
		if f := strings.Fields(line); f[0] == "CLIENT_TRAFFIC_SECRET_0" {
			p.secret, _ = hex.DecodeString(f[2])
		}
	}
	p.rekey()
	return p
}

// expand is HKDF-Expand-Label without a context (RFC 8446 §7.1).
func (p *updater) expand(label string, n int) []byte {
	info := binary.BigEndian.AppendUint16(nil, uint16(n))
	info = append(append(info, byte(len("tls13 ")+len(label))), "tls13 "+label...)
	key, err := hkdf.Expand(sha256.New, p.secret, string(append(info, 0)), n)
	if err != nil {
		p.t.Fatal(err)
	}
	return key
}

func (p *updater) rekey() {
	block, err := aes.NewCipher(p.expand("key", 16))
	if err == nil {
		p.seal, err = cipher.NewGCM(block)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.iv, p.seq = p.expand("iv", 12), 0
}

// send adds a record to what flush writes (§5.2).
func (p *updater) send(kind byte, content []byte) {
	header := binary.BigEndian.AppendUint16([]byte{23, 3, 3}, uint16(len(content)+1+p.seal.Overhead()))
	nonce := bytes.Clone(p.iv)
	binary.BigEndian.PutUint64(nonce[4:], binary.BigEndian.Uint64(nonce[4:])^p.seq)
	p.seq++
	p.out.Write(p.seal.Seal(bytes.Clone(header), nonce, append(bytes.Clone(content), kind), header))
}

// update asks for a KeyUpdate and goes on with the next key (§4.6.3).
func (p *updater) update() {
	p.send(22, []byte{24, 0, 0, 1, 1})
	p.secret = p.expand("traffic upd", sha256.Size)
	p.rekey()
}

func (p *updater) flush() {
	_, _ = p.out.WriteTo(p.conn) // an end is what the other side tells
	p.out.Reset()
}
