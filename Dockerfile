# The image holds the static binary, the certificates of public authorities, the data directory and room for temporary files, and nothing
# else: no shell, no package manager. `make image` compiles the binary and lays out the build context; no other image is needed.
FROM scratch
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="turnout" \
      org.opencontainers.image.description="Self-contained cluster of MQTT gateways" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
COPY turnout /turnout
# Where Go looks for the authorities of the system: brokers with public certificates need them.
COPY ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# Directories inside of what is copied keep their mode: 0700 for the data, which is the user's, and 1777 for /tmp.
COPY --chown=65532:65532 data /var/lib
# For backup.dir. A named volume that is mounted here gets this owner.
COPY --chown=65532:65532 data/turnout /backup
# With it comes the link that puts turnout on the PATH.
COPY scratch /
# A number, so that an orchestrator can see that it is not root.
USER 65532:65532
VOLUME /var/lib/turnout
# MQTT, MQTT over TLS, over WebSocket, over secure WebSocket, admin API, gateways among themselves, gossip.
EXPOSE 1883 8883 8083 8084 8080 7400 7401 7401/udp
# Life, not readiness: what sends devices here asks /readyz. Where the API has TLS, set TURNOUT_URL and TURNOUT_CA_FILE.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["/turnout", "health", "--timeout", "4s"]
# With it, `serve --broker` and invites imply --container.
ENV IN_TURNOUT_IMAGE=1
ENTRYPOINT ["/turnout"]
# Unless the admin API is configured, other hosts reach it with the token that the first start prints.
CMD ["serve", "--container"]
