package api

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/api/internal/signon"
	"github.com/turnout-mqtt/turnout/api/yamlfile"
)

// signOn is one reading of api.sign_on_file.
type signOn struct {
	*signon.Service
	groups map[string]grants
}

func loadSignOn(path string, log *slog.Logger) (*signOn, error) {
	text, err := readPrivateFile(path, "sign-on", log)
	if err != nil {
		return nil, err
	}
	s, err := parseSignOn(text)
	if err != nil {
		return nil, fmt.Errorf("parse sign-on: %s: %w", path, err)
	}
	return s, nil
}

func parseSignOn(text []byte) (*signOn, error) {
	var c signon.Config
	if err := yamlfile.Decode(text, &c); err != nil {
		return nil, err
	}
	service, err := signon.New(c, time.Now)
	if err != nil {
		return nil, err
	}
	s, keys := &signOn{service, map[string]grants{}}, listKeys(text)
	for i, g := range c.Groups {
		role, ok := parseRole(g.Role)
		if !ok {
			return nil, fmt.Errorf("groups[%d].role: must be read, operate or admin", i)
		}
		clusters, ok := parseScope(g.Clusters, keys[fmt.Sprintf("groups[%d].clusters", i)])
		if !ok {
			return nil, fmt.Errorf("groups[%d].clusters: %s", i, wantClusters)
		}
		s.groups[g.Name] = append(s.groups[g.Name], grant{role, clusters})
	}
	return s, nil
}

func (a *API) reloadSignOn() error {
	if a.opts.Config.SignOnFile == "" {
		return nil
	}
	a.readingTokens.Lock()
	defer a.readingTokens.Unlock()
	s, err := loadSignOn(a.opts.Config.SignOnFile, a.log)
	if err == nil {
		a.signOn.Store(s)
	}
	return err
}
