package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// connection says which gateway a client verb talks to, and how.
type connection struct {
	url, tokenFile, caFile string
	timeout                time.Duration
	consistent             bool // of reads of the tables
}

// localURL is where a gateway has its admin API when nothing else is configured.
const localURL = "http://127.0.0.1:8080"

// maxSecretFile is the largest token or CA file that is read.
const maxSecretFile = 1 << 20

// clientVerb is the body of a verb that needs a gateway.
type clientVerb func(ctx context.Context, c *client.Client, args []string) error

// clientCommand gives a command its connection and output flags and makes f its body.
func (a *app) clientCommand(c *cobra.Command, f clientVerb) *cobra.Command {
	a.connectionFlags(c)
	a.outputFlag(c)
	c.RunE = a.verb(func(ctx context.Context, args []string) error {
		cl, err := a.connect(true)
		if err != nil {
			return err
		}
		defer cl.Close()
		return f(ctx, cl, args)
	})
	return c
}

// readCommand is clientCommand for a verb that shows what the tables hold.
func (a *app) readCommand(c *cobra.Command, f clientVerb) *cobra.Command {
	c.Flags().BoolVar(&a.conn.consistent, "consistent", false, "include every write that was acknowledged before; fails without a leader")
	return a.clientCommand(c, f)
}

// connectionFlags adds the flags of the connection. Where --url already means the broker's URL, the gateway's is --gateway-url.
func (a *app) connectionFlags(c *cobra.Command) {
	f := c.Flags()
	name := "url"
	if f.Lookup(name) != nil {
		name = "gateway-url"
	}
	address := a.getenv("TURNOUT_URL")
	if address == "" {
		address = localURL
	}
	f.StringVar(&a.conn.url, name, address, "`URL` of a gateway's admin API (TURNOUT_URL)")
	f.StringVar(&a.conn.tokenFile, "token-file", a.getenv("TURNOUT_TOKEN_FILE"), "`FILE` with the bearer token (TURNOUT_TOKEN_FILE)")
	f.StringVar(&a.conn.caFile, "ca-file", a.getenv("TURNOUT_CA_FILE"), "`FILE` with the CA certificates to trust instead of the system's, in PEM (TURNOUT_CA_FILE)")
	f.DurationVar(&a.conn.timeout, "timeout", 30*time.Second, "time `LIMIT` of a request; imports, exports and backups have none")
}

func (a *app) outputFlag(c *cobra.Command) {
	a.output = outputTable
	choiceFlag(c, &a.output, "output", "o", "output format", outputTable, outputJSON)
}

// connect makes a client from the connection flags. It does not connect yet.
func (a *app) connect(withToken bool) (*client.Client, error) {
	if a.conn.timeout <= 0 {
		return nil, usageError("--timeout must be more than 0")
	}
	o := client.Options{URL: a.conn.url, Timeout: a.conn.timeout, Consistent: a.conn.consistent}
	if withToken && a.conn.tokenFile == "" && strings.Replace(a.conn.url, "//localhost:", "//127.0.0.1:", 1) == localURL {
		a.conn.tokenFile = a.localToken()
	}
	if withToken && a.conn.tokenFile != "" {
		text, err := readBounded(a.conn.tokenFile)
		if err != nil {
			return nil, fmt.Errorf("read token: %w", err)
		}
		o.Token = string(bytes.TrimSpace(textfile.Secret(text)))
		if o.Token == "" {
			return nil, fmt.Errorf("read token: %s is empty", a.conn.tokenFile)
		}
	}
	if a.conn.caFile != "" {
		text, err := readBounded(a.conn.caFile)
		if err != nil {
			return nil, fmt.Errorf("read CA file: %w", err)
		}
		authorities, err := textfile.Certificates(text)
		if err != nil {
			return nil, fmt.Errorf("read CA file: %s %w", a.conn.caFile, err)
		}
		o.TLS = &tls.Config{RootCAs: textfile.Pool(authorities), MinVersion: tls.VersionTLS12}
	}
	return client.New(o)
}

func readBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSecretFile+1))
	if err == nil && len(b) > maxSecretFile {
		return nil, fmt.Errorf("%s: more than %d bytes", path, maxSecretFile)
	}
	return b, err
}

// describe turns an error into what an operator can act on.
func (a *app) describe(err error) string {
	text := err.Error()
	var p *client.Problem
	if errors.As(err, &p) {
		text = strings.Replace(text, p.Error(), problemText(*p), 1)
		switch {
		case p.RetryAfter > 0:
			text += fmt.Sprintf("; try again in %s", p.RetryAfter)
		case p.Code == "" && p.Status == http.StatusBadRequest && strings.HasPrefix(a.conn.url, "http:"): // Go's answer to HTTP on a port with TLS
			text += " If it has TLS, set TURNOUT_URL to its https URL and TURNOUT_CA_FILE to a file with its authority"
		case p.Code == client.CodeUnauthorized && a.conn.tokenFile == "":
			text += "; give the file with the token in --token-file or TURNOUT_TOKEN_FILE"
		case p.Code == client.CodeUnauthorized:
			text += "; this gateway does not know the token in " + cell(a.conn.tokenFile)
		}
		return text
	}
	var u *url.Error
	if errors.As(err, &u) {
		what := fmt.Sprintf("no answer from %s", a.conn.url)
		if u.Timeout() {
			what += " in time"
		}
		text = strings.Replace(text, u.Error(), fmt.Sprintf("%s: %v", what, u.Err), 1)
		text = strings.Replace(text, "send request: ", "", 1)
		var unknown x509.UnknownAuthorityError
		switch {
		case errors.As(err, &unknown) && a.conn.caFile == "":
			text += "; give the file with the certificate of its authority in --ca-file or TURNOUT_CA_FILE"
		case a.conn.url == localURL:
			text += "; to ask another gateway, set TURNOUT_URL to the address of its admin API"
		}
	}
	return text
}

// writeFlags go with every verb that changes something.
type writeFlags struct{ wait string }

func addWriteFlags(c *cobra.Command) *writeFlags {
	w := &writeFlags{}
	choiceFlag(c, &w.wait, "wait", "", "wait until every reachable gateway has applied the change", "all")
	return w
}

func (w *writeFlags) options() client.WriteOptions {
	return client.WriteOptions{WaitAll: w.wait == "all"}
}

// printWrite prints the result of a write: the API's object, or a sentence.
func (a *app) printWrite(res client.WriteResult, done string) error {
	if res.Warning != "" {
		fmt.Fprintln(a.stderr, "turnout: warning:", oneLine(res.Warning))
	}
	if a.output == outputJSON {
		return a.printJSON(res)
	}
	_, err := fmt.Fprintln(a.stdout, done+lagging(res.Lagging))
	return err
}

// lagging names the gateways that had not applied a write in time.
func lagging(ids []string) string {
	if len(ids) == 0 {
		return ""
	}
	cells := make([]string, len(ids))
	for i, id := range ids {
		cells[i] = cell(id)
	}
	return "; not applied yet by " + strings.Join(cells, ", ")
}
