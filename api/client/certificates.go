package client

import (
	"context"
	"time"
)

// Certificate is a certificate or authority that a gateway uses.
type Certificate struct {
	Gateway     string    `json:"gateway" doc:"Id of the gateway"`
	GatewayName string    `json:"gateway_name,omitempty" doc:"Name of the gateway"`
	Use         string    `json:"use" doc:"What it is for, for people" example:"certificate of the admin API"`
	File        string    `json:"file,omitempty" doc:"Path, or env:NAME"`
	Subject     string    `json:"subject,omitempty" doc:"Subject of the certificate"`
	NotAfter    time.Time `json:"not_after" doc:"When it expires"`
}

// CertificateList has the certificates of all gateways, at most 100 of each. The first to expire comes first.
type CertificateList struct {
	Items []Certificate `json:"items" nullable:"false"`
	Coverage
}

// Certificates asks all gateways for the certificates that they use.
func (c *Client) Certificates(ctx context.Context) (CertificateList, error) {
	return get[CertificateList](ctx, c, "/v1/certificates", nil, nil)
}
