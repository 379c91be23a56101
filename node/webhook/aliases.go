package webhook

import "github.com/turnout-mqtt/turnout/node/signedhttp"

// Programs written for a released version find these functions of package signedhttp here.
var (
	Sign       = signedhttp.Sign
	ReadSecret = signedhttp.ReadSecret
	ReadCA     = signedhttp.ReadCA
)
