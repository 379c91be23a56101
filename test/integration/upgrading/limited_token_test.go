//go:build integration && linux

package upgrading

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

const configWithTokens = `data_dir: %[1]s/data
listeners: [{name: mqtt, address: "127.0.0.1:0"}]
api: {address: "127.0.0.1:0", tokens_file: %[1]s/tokens.yaml}
peer: {address: "127.0.0.1:0", gossip_address: "127.0.0.1:0", expect: 1}
`

// A release that ignored the limit would give the token the whole fleet.
func TestReleasesRejectLimitedTokens(t *testing.T) {
	t.Parallel()
	line := `- {name: support, role: read, clusters: ["west"], sha256: ` + client.HashToken("support") + "}\n"
	for _, r := range []release{level3, level5, level6} {
		t.Run(r.commit, func(t *testing.T) {
			dir := t.TempDir()
			config := filepath.Join(dir, "turnout.yaml")
			err := errors.Join(
				os.WriteFile(filepath.Join(dir, "tokens.yaml"), []byte(line), 0o600),
				os.WriteFile(config, fmt.Appendf(nil, configWithTokens, dir), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			out, err := exec.CommandContext(ctx, r.findProgram(t), "serve", "--config", config).CombinedOutput()
			if err == nil || ctx.Err() != nil || !regexp.MustCompile(`(?s)parse tokens.*clusters`).Match(out) {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}
