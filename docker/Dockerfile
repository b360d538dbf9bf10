# One image per program, built with Docker 23 or newer. `cargo xtask images --profile release` builds such images without Docker,
# with the libraries of the build machine in place of the distroless base.
#   docker build -f docker/Dockerfile --target storage-node -t local/stator-storage-node:0.6.0 .
#   docker build -f docker/Dockerfile --target dax-proxy    -t local/stator-dax-proxy:0.6.0 .
#   docker build -f docker/Dockerfile --target operator     -t local/stator-operator:0.6.0 .
#   docker build -f docker/Dockerfile --target dev          -t local/stator-dev:0.6.0 .
FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    cargo build --release --locked --bin storage-node --bin dax-proxy --bin operator --bin stator \
    && mkdir /programs /data \
    && cp target/release/storage-node target/release/dax-proxy target/release/operator target/release/stator /programs/ \
    && strip /programs/*

FROM gcr.io/distroless/cc-debian13:nonroot AS base
USER 65532:65532

FROM base AS storage-node
COPY --from=build --chown=65532:65532 /data /data
COPY --from=build /programs/storage-node /usr/local/bin/storage-node
ENTRYPOINT ["/usr/local/bin/storage-node"]

FROM storage-node AS dev
ENV STATOR_LISTEN=0.0.0.0:8000 STATOR_DATA_DIR=/data
EXPOSE 8000
HEALTHCHECK --interval=2s --timeout=3s --start-period=60s CMD ["/usr/local/bin/storage-node", "ready"]
ENTRYPOINT ["/usr/local/bin/storage-node", "dev", "--allow-remote"]

FROM base AS dax-proxy
COPY --from=build --chown=65532:65532 /data /data
COPY --from=build /programs/dax-proxy /usr/local/bin/dax-proxy
ENTRYPOINT ["/usr/local/bin/dax-proxy"]

FROM base AS operator
COPY --from=build /programs/operator /usr/local/bin/operator
# The workers of Triggers and Migrations.
COPY --from=build /programs/stator /usr/local/bin/stator
ENTRYPOINT ["/usr/local/bin/operator"]
