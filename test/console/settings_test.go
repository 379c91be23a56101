//go:build integration

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	cdp "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/turnout-mqtt/turnout/api/client"
)

// TestSettings changes what happens to unknown devices and how fast sessions end, finds both in the history, and saves a backup.
func TestSettings(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			s.written("reset the policy", func() error {
				_, err := s.api().PutPolicy(s.ctx, client.PolicyPut{Policy: "refuse"}, client.WriteOptions{})
				return err
			})
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/settings")
			b.sees("are refused")
			b.clicks("Change the policy")
			b.chooses("They", "go where your registry says")
			b.types("URL of the registry", "registry")
			b.clicks("Change")
			b.sees("Must begin with http:// or https://")
			b.chooses("They", "go to one cluster")
			b.clicks("Change")
			b.sees("The policy is changed", "go to one cluster")
			if p, err := s.api().Policy(s.ctx); err != nil || p.Policy != "cluster" || p.Cluster != "west" {
				t.Errorf("policy %+v, %v", p, err)
			}
			b.clicks("Change the rate")
			b.types("Connections to end each second", "many")
			b.clicks("Change")
			b.sees("Must be a whole number")
			b.types("Connections to end each second", fmt.Sprint(w.width))
			b.clicks("Change")
			b.sees("The rate is changed")
			b.eventuallySees("the focus on the button that opened the dialog", func() (bool, string) {
				name, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.activeElement.ariaLabel || ''`))
				return name == "Change the rate", fmt.Sprint(name, err)
			})
			b.clicks("Stop ending connections")
			b.sees("devices that were moved or blocked stay connected")
			b.clicks("Resume ending connections")
			b.seesNot("devices that were moved or blocked stay connected")
			b.harmless()

			dir := t.TempDir()
			if _, err := chromedp.Call(b.ctx, cdp.SetDownloadBehavior, cdp.SetDownloadBehaviorParams{Behavior: cdp.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir}); err != nil {
				t.Fatal(err)
			}
			b.clicks("Save a backup")
			s.restores(dir)

			b.open("/changes")
			b.clicks("policy: refuse → cluster, cluster: west")
			b.sees("refuse → cluster\n")
			b.clicks("Close")
			b.harmless()
		})
	}
}

// restores waits for the one backup in dir and has the gateways take it back.
func (s *stand) restores(dir string) {
	s.t.Helper()
	s.eventually("the backup", func() (bool, string) {
		found, err := filepath.Glob(filepath.Join(dir, "turnout-*.backup"))
		if len(found) != 1 {
			return false, fmt.Sprint(found, err)
		}
		file, err := os.Open(found[0])
		s.must(err)
		defer file.Close()
		leader, err := s.fleet.Leader(s.ctx)
		s.must(err)
		_, err = leader.API().RestoreSnapshot(s.ctx, file, client.RestoreOptions{})
		return err == nil, fmt.Sprint(err)
	})
}

// TestChangeCluster changes some settings of a cluster; the others stay.
func TestChangeCluster(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	for i, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			before, err := s.api().Cluster(s.ctx, "west")
			s.must(err)
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/clusters/west")
			b.clicks("Change")
			b.chooses("Connections to the nodes", "TLS")
			b.types("CA of the nodes", "/etc/ca.pem")
			b.clicks("Change")
			b.sees("Must be a reference to PEM certificates")
			b.chooses("Connections to the nodes", "plain TCP")
			b.types("Records, at most", fmt.Sprint(1000+i))
			b.chooses("Standby, if no node answers", "east")
			b.clicks("Change")
			b.sees("west is changed", fmt.Sprintf("of at most 1 %03d", i))
			b.harmless()
			after, err := s.api().Cluster(s.ctx, "west")
			s.must(err)
			before.Spec.MaxDevices, before.Spec.Standby = uint32(1000+i), "east"
			if !reflect.DeepEqual(before.Spec, after.Spec) {
				t.Errorf("the settings are\n%+v, want\n%+v", after.Spec, before.Spec)
			}
		})
	}
}
