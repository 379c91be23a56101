package tlsrecord

import (
	"bytes"
	"crypto/fips140"
	"crypto/tls"
	"encoding/hex"
	"net"
)

// Result is a finished handshake. It has either Conn, or Fallback and Obstacle.
type Result struct {
	Agreed   tls.ConnectionState
	Conn     *Conn
	Fallback *tls.Conn
	Obstacle Obstacle
}

// Handshake runs a handshake of crypto/tls on the transport, which must block meanwhile. It does not use the cache yet,
// so any goroutine may call it.
//
// It works on a copy of config with a KeyLogWriter of its own. So a server resumes sessions only with explicit ticket
// keys. A client stores no tickets of TLS 1.3.
func Handshake(transport net.Conn, config *tls.Config, server bool, cache *Cache) (Result, error) {
	h := newHandshake(transport, config, server)
	defer h.stopCapture()
	if err := h.tls.Handshake(); err != nil {
		return Result{}, err
	}
	r := Result{Agreed: h.tls.ConnectionState()}
	if r.Conn, r.Obstacle = h.takeOver(&r.Agreed, cache); r.Conn == nil {
		r.Fallback = h.tls // never beside a Conn: even its close_notify would repeat a nonce
	}
	return r, nil
}

// handshake is a connection of crypto/tls whose records and secrets are captured.
type handshake struct {
	tls       *tls.Conn
	tap       tap
	secrets   keyLog
	server    bool
	fullSized bool // records do not start small
}

func newHandshake(transport net.Conn, config *tls.Config, server bool) *handshake {
	h := &handshake{tap: tap{Conn: transport}, server: server}
	if !fips140.Enabled() {
		config = h.captureSecrets(config)
	}
	if server {
		h.tls = tls.Server(&h.tap, config)
	} else {
		h.tls = tls.Client(&h.tap, config)
	}
	return h
}

// captureSecrets returns a copy of config that logs to h.secrets.
func (h *handshake) captureSecrets(config *tls.Config) *tls.Config {
	config = config.Clone()
	config.KeyLogWriter = &h.secrets
	h.carryMasterSecret(config)
	h.fullSized = config.DynamicRecordSizingDisabled
	if choose := config.GetConfigForClient; choose != nil {
		config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if chosen != nil {
				chosen = h.captureSecrets(chosen)
			}
			return chosen, err
		}
	}
	return config
}

func (h *handshake) stopCapture() {
	k := &h.secrets
	for _, secret := range [][]byte{k.master, k.client.handshake, k.client.traffic, k.server.handshake, k.server.traffic} {
		clear(secret)
	}
	h.secrets = keyLog{}
	h.tap = tap{Conn: h.tap.Conn, ahead: h.tap.ahead, stopped: true}
}

// takeOver builds the Conn that continues where crypto/tls has stopped.
func (h *handshake) takeOver(agreed *tls.ConnectionState, cache *Cache) (*Conn, Obstacle) {
	s, supported := findSuite(agreed)
	switch {
	case fips140.Enabled(): // the operator wants the validated module to choose the nonces
		return nil, ObstacleFIPS
	case !supported:
		return nil, ObstacleCipher
	case agreed.DidResume && !s.tls13 && h.secrets.master == nil: // see carryMasterSecret
		return nil, ObstacleResumed
	}
	c := &Conn{transport: h.tap.Conn, cache: cache, suite: s, server: h.server}
	if s.tls13 && !h.setKeys13(c) || !s.tls13 && !h.setKeys12(c) {
		return nil, ObstacleKeys
	}
	c.dropCiphers()
	if c.sentBytes = uint32(min(h.tap.sentBytes, rampBytes)); h.fullSized {
		c.sentBytes = rampBytes
	}
	if len(h.tap.ahead) > 0 {
		c.acquireInput().raw = h.tap.ahead
	}
	return c, ""
}

// setKeys13 fails unless it can prove which sequence number comes next, because a wrong guess repeats a nonce. The last
// record of crypto/tls is either a session ticket under the traffic key, or Finished under the handshake key.
func (h *handshake) setKeys13(c *Conn) bool {
	ours, theirs := &h.secrets.client, &h.secrets.server
	if h.server {
		ours, theirs = theirs, ours
	}
	if ours.traffic == nil || theirs.traffic == nil {
		return false
	}
	c.in.setSecret(c.suite, theirs.traffic)
	c.out.setSecret(c.suite, ours.traffic)
	var earlier direction
	earlier.setSecret(c.suite, ours.handshake)
	return h.seekPastLastRecord(c.suite, &earlier) || h.seekPastLastRecord(c.suite, &c.out)
}

// setKeys12 is setKeys13 for TLS 1.2, where each side has sent its Finished under the traffic key.
func (h *handshake) setKeys12(c *Conn) bool {
	client, server, fromServer := &c.out, &c.in, &h.tap.received
	if h.server {
		client, server, fromServer = &c.in, &c.out, &h.tap.sent
	}
	expandMasterSecret(c.suite, client, server, h.secrets.master, h.secrets.clientRandom, fromServer.helloRandom())
	c.in.seq = 1
	return h.seekPastLastRecord(c.suite, &c.out)
}

// seekPastLastRecord reports whether d opens the last record that crypto/tls sent. If so, d has the next sequence number.
func (h *handshake) seekPastLastRecord(s suite, d *direction) bool {
	var record []byte
	for d.seq = 0; d.seq < h.tap.sent.records; d.seq++ {
		record = append(record[:0], h.tap.lastSent...) // open overwrites it
		if _, _, err := d.open(s, record); err == nil {
			return true
		}
	}
	return false
}

// keyLog keeps the secrets of one handshake in memory.
type keyLog struct {
	clientRandom, master []byte                              // TLS 1.2
	client, server       struct{ handshake, traffic []byte } // TLS 1.3
}

// Write takes one line: a label, the client's random and a secret. A line that it misses ends in ObstacleKeys.
func (k *keyLog) Write(line []byte) (int, error) {
	fields := bytes.Fields(line)
	if len(fields) != 3 {
		return len(line), nil
	}
	secret, _ := hex.AppendDecode(nil, fields[2])
	switch string(fields[0]) {
	case "CLIENT_RANDOM":
		k.master = secret
		k.clientRandom, _ = hex.AppendDecode(nil, fields[1])
	case "CLIENT_HANDSHAKE_TRAFFIC_SECRET":
		k.client.handshake = secret
	case "SERVER_HANDSHAKE_TRAFFIC_SECRET":
		k.server.handshake = secret
	case "CLIENT_TRAFFIC_SECRET_0":
		k.client.traffic = secret
	case "SERVER_TRAFFIC_SECRET_0":
		k.server.traffic = secret
	}
	return len(line), nil
}
