package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// maxCertificates bounds those that one gateway names: a bundle of authorities may have hundreds.
const maxCertificates = 100

var certificatesCall = rpc.Method[rpc.None, certificatesReply]{Name: "certificates"}

type certificatesReply struct {
	Certificates []certificate `cbor:"1,keyasint,omitempty"`
}

// certificate is a client.Certificate as gateways send it to each other.
type certificate struct {
	Use     string `cbor:"1,keyasint"`
	File    string `cbor:"2,keyasint,omitempty"`
	Subject string `cbor:"3,keyasint,omitempty"`
	End     int64  `cbor:"4,keyasint"` // Unix seconds
}

func (f *Fleet) answerCertificates(context.Context, struct{}) (out certificatesReply, _ error) {
	if f.certificates == nil {
		return out, nil
	}
	used := f.certificates()
	slices.SortStableFunc(used, firstToEnd)
	for _, c := range used[:min(len(used), maxCertificates)] {
		out.Certificates = append(out.Certificates, certificate{c.Use, c.File, c.Subject, c.NotAfter.Unix()})
	}
	return out, nil
}

func firstToEnd(a, b client.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// ListCertificates implements api.Certificates.
func (f *Fleet) ListCertificates(ctx context.Context) client.CertificateList {
	answers, missing := certificatesCall.AskAll(ctx, &f.gateways, struct{}{})
	topo, out := f.tables.Topology(), client.CertificateList{Items: []client.Certificate{}, Coverage: rpc.Coverage(missing)}
	for _, a := range answers {
		name := ""
		if g, ok := topo.Gateway(a.Gateway); ok {
			name = g.Name
		}
		for _, c := range a.Reply.Certificates {
			out.Items = append(out.Items, client.Certificate{Gateway: string(a.Gateway), GatewayName: name, Use: c.Use, File: c.File, Subject: c.Subject, NotAfter: time.Unix(c.End, 0).UTC()})
		}
	}
	slices.SortStableFunc(out.Items, func(a, b client.Certificate) int {
		return cmp.Or(firstToEnd(a, b), cmp.Compare(a.GatewayName, b.GatewayName))
	})
	return out
}
