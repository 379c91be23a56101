package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Certificates asks all gateways for the certificates that they use.
type Certificates interface {
	// ListCertificates returns within seconds, whatever they do.
	ListCertificates(ctx context.Context) client.CertificateList
}

func (a *API) registerCertificates() {
	register(a, RoleRead, get("list-certificates", "/v1/certificates", "Ask all gateways for the certificates and authorities that they use, the first to expire first"),
		func(ctx context.Context, _ *struct{}) (*answer[client.CertificateList], error) {
			index := a.tables.Index()
			if a.opts.Certificates == nil {
				return list(index, client.CertificateList{Items: []client.Certificate{}}), nil
			}
			return list(index, a.opts.Certificates.ListCertificates(ctx)), nil
		})
}
