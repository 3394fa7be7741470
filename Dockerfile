# A small server image. Runs as a non-root user, stores its data in /var/lib/elacsym by default,
# and requires an API key:
#
#   docker build -t elacsym .
#   docker run -p 127.0.0.1:3000:3000 -p 127.0.0.1:50051:50051 \
#       -e ELACSYM_AUTH__KEY_DIGESTS="$(printf %s KEY | sha256sum | cut -d' ' -f1)" elacsym

FROM rust:1.100-slim-trixie AS build
WORKDIR /src
COPY . .
# Linked statically, so that the image needs no C library. Run it only there: a host's modules for host names can crash it.
RUN cargo rustc --release --locked -p elacsym --bin elacsym -- -C target-feature=+crt-static \
    && mkdir -p /out/data /out/cache /out/downloads \
    && cp target/release/elacsym /out/elacsym

FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /out/elacsym /usr/local/bin/elacsym
COPY --from=build --chown=nonroot:nonroot /out/data /var/lib/elacsym
COPY --from=build --chown=nonroot:nonroot /out/cache /var/cache/elacsym
COPY --from=build --chown=nonroot:nonroot /out/downloads /var/cache/downloads
# Local models are downloaded below XDG_CACHE_HOME.
ENV ELACSYM_SERVER__LISTEN=0.0.0.0:3000 \
    ELACSYM_SERVER__GRPC=50051 \
    ELACSYM_STORAGE__URL=file:///var/lib/elacsym \
    XDG_CACHE_HOME=/var/cache/downloads
EXPOSE 3000 50051
HEALTHCHECK --interval=10s --timeout=3s --start-period=10s CMD ["elacsym", "health"]
ENTRYPOINT ["elacsym"]
CMD ["serve"]
