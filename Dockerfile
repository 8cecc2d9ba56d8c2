# docker build -t ringleader:0.1.0 .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked -p ringleader --bin ringleader

FROM debian:bookworm-slim
# curl serves health checks. With jq, it reads the zone of a Kubernetes node. S3 needs the certificates.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl jq tini \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 ringleader \
    && useradd --uid 10001 --gid 10001 --no-create-home --shell /usr/sbin/nologin ringleader \
    && install -d -m 700 -o ringleader -g ringleader /var/lib/ringleader /etc/ringleader
COPY --from=build /src/target/dist/ringleader /usr/local/bin/
USER 10001:10001
WORKDIR /var/lib/ringleader
EXPOSE 7000 8000
# As process 1, a node that still waits for its cluster would ignore SIGTERM.
ENTRYPOINT ["tini", "--", "ringleader"]
CMD ["--help"]
