package api

import (
	"errors"
	"log/slog"
)

// CheckFiles reads the tokens file and the certificate that the configuration names, as New does.
func CheckFiles(c Config) error {
	var errs []error
	if c.TLS.enabled() {
		_, err := newCertificate(c.TLS)
		errs = append(errs, err)
	}
	if c.TokensFile != "" {
		_, err := loadTokens(c.TokensFile, slog.New(slog.DiscardHandler))
		errs = append(errs, err)
	}
	if c.SignOnFile != "" {
		_, err := loadSignOn(c.SignOnFile, slog.New(slog.DiscardHandler))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Reload reads the tokens file and the certificate again. After an error, the old ones stay in use.
func (a *API) Reload() error {
	var errs []error
	a.Files(func(_ string, reload func() error, _ ...string) { errs = append(errs, reload()) })
	return errors.Join(errs...)
}

// Files calls each for every set of files that is read together, with the function that reads it again.
func (a *API) Files(each func(what string, reload func() error, paths ...string)) {
	if a.opts.Config.TokensFile != "" {
		each("API tokens", a.reloadTokens, a.opts.Config.TokensFile)
	}
	if a.opts.Config.SignOnFile != "" {
		each("single sign-on", a.reloadSignOn, a.opts.Config.SignOnFile)
	}
	if a.certificate != nil {
		each("API certificate", a.certificate.reload, a.opts.Config.TLS.CertFile, a.opts.Config.TLS.KeyFile)
	}
}

func (a *API) reloadTokens() error {
	if a.opts.Config.TokensFile == "" {
		return nil
	}
	a.readingTokens.Lock()
	defer a.readingTokens.Unlock()
	tokens, err := loadTokens(a.opts.Config.TokensFile, a.log)
	if err != nil {
		return err
	}
	a.tokens.Store(&tokens)
	return nil
}
