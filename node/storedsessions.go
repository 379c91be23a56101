package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// storedSessions deletes sessions that brokers keep. It implements api.StoredSessions.
type storedSessions struct {
	commander *channel.Commander
	tables    *fsm.Tables
	locator   *locator.Locator
	key       fsm.DeviceKey // set by ForDevice
}

// ForDevice implements api.DeviceStoredSessions.
func (s storedSessions) ForDevice(cluster *fsm.Cluster, key fsm.DeviceKey) api.StoredSessions {
	if s.commander.SessionDeleter(cluster) == nil {
		return nil
	}
	s.key = key
	return s
}

// DeleteStored implements api.StoredSessions.
func (s storedSessions) DeleteStored(ctx context.Context, cluster *fsm.Cluster, clientID string) client.StoredSession {
	res := client.StoredSession{Cluster: string(cluster.Name), ClientID: clientID, Outcome: client.StoredSessionNone}
	switch existed, err := s.deleteIfOwn(ctx, cluster, s.key, clientID); {
	case err != nil:
		res.Outcome, res.Detail = client.StoredSessionFailed, err.Error()
	case existed:
		res.Outcome = client.StoredSessionDeleted
	}
	return res
}

// deleteIfOwn deletes a session unless it may be that of another device. Brokers know sessions only by client
// identifier, and devices with different keys may use the same one.
func (s storedSessions) deleteIfOwn(ctx context.Context, c *fsm.Cluster, key fsm.DeviceKey, id string) (bool, error) {
	if len(id) >= fsm.MaxKeyBytes && id != string(key) {
		return false, errors.New("the client identifier is so long that gateways keep only its beginning")
	}
	// The list of sessions includes other tenants, and replaces bytes that are not UTF-8. The locator does neither.
	own := s.locator.Find(ctx, key).At
	if !slices.ContainsFunc(own, func(at locator.Location) bool { return at.ClientID == id }) {
		return false, errors.New("the device is not connected to its new cluster with exactly this client identifier")
	}
	broker := s.commander.SessionDeleter(c)
	stored, err := broker.Client(ctx, id)
	if stored == nil {
		return false, err
	}
	if err := s.checkOwner(ctx, c.ID, key, id, stored); err != nil {
		return false, err
	}
	return broker.DeleteSession(ctx, id)
}

// checkOwner returns an error if the broker or the records say that a session may not be that of the device.
func (s storedSessions) checkOwner(
	ctx context.Context, cluster fsm.ClusterID, key fsm.DeviceKey, clientID string, stored *driver.Client,
) error {
	settings := s.tables.Topology().Settings
	identity, err := route.ParseIdentity(settings.Identity)
	if err != nil {
		return err
	}
	keyHas := func(placeholder string) bool { return strings.Contains(settings.Identity, placeholder) }
	fitsUsername := func(p route.Parts) bool { // a broker may take the user name from the certificate
		return !keyHas("{username}") || stored.Username == p.Username || p.HasCommonName && stored.Username == p.CommonName
	}
	own, _ := identity.Parts(key)
	switch {
	case stored.Connected:
		return errors.New("a client with this identifier is connected to the cluster, and it may be another device")
	case identity.Partial() && (keyHas("{username ") || keyHas("{certificate_cn") || keyHas("{password_hmac}")):
		return errors.New("the device key has only a part of a name, so the owner of the session cannot be proven")
	case !fitsUsername(own):
		return errors.New("the session with this client identifier has another user name, so it is another device's")
	case !keyHas(fsm.CommonNamePlaceholder) && !keyHas("{password_hmac}"):
		return nil
	}
	// The broker shows neither certificate nor password, so look for another record that fits the session.
	fitsSession := func(d fsm.Device) bool {
		p, ok := identity.Parts(d.Key)
		switch {
		case !ok || !fitsUsername(p):
			return false
		case p.HasClientID:
			return p.ClientID == clientID
		case p.HasCommonName && (p.CommonName == clientID || p.CommonName == stored.Username):
			return true
		}
		names := fsm.TenantFacts{
			ClientID: clientID, Username: stored.Username, HasUsername: stored.Username != "", CommonName: p.CommonName,
		}
		return d.Tenant.SameNames(names.Tenant(settings.Secret))
	}
	for after := fsm.DeviceKey(""); ctx.Err() == nil; {
		page, next := s.tables.Devices(after, 1000, fsm.DeviceFilter{Cluster: cluster})
		if i := slices.IndexFunc(page, fitsSession); i >= 0 {
			return fmt.Errorf("the session may be that of the device %q, which belongs to this cluster", page[i].Key)
		}
		if after = next; next == "" {
			return nil
		}
	}
	return ctx.Err()
}
