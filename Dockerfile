# docker build -t ringleader:0.1.0 .
# docker build -t ringleader:0.1.0-local --target local .
#
# To use a program that is built already, add --build-context program=DIRECTORY.
ARG BUILDER=rust:1.100-slim-bookworm
ARG BASE=debian:bookworm-slim

FROM $BUILDER AS build
WORKDIR /src
COPY . .
ENV CARGO_PROFILE_DIST_DEBUG=false CARGO_PROFILE_DIST_STRIP=true
RUN cargo build --profile dist --locked -p ringleader --bin ringleader

FROM scratch AS program
COPY --from=build /src/target/dist/ringleader /

FROM $BASE AS common
# curl serves health checks. With jq, it reads the zone of a Kubernetes node. S3 needs the certificates.
# Compose files for DynamoDB Local name its user and its home, and their health checks expect `sh` to be bash.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl jq tini \
    && rm -rf /var/lib/apt/lists/* \
    && ln -sf bash /bin/sh \
    && groupadd --gid 10001 ringleader \
    && useradd --uid 10001 --gid 10001 --no-create-home --shell /usr/sbin/nologin ringleader \
    && useradd --uid 1000 --no-create-home dynamodblocal \
    && install -d -m 700 -o ringleader -g ringleader /var/lib/ringleader /etc/ringleader \
    && install -d -m 1777 /home/dynamodblocal /home/dynamodblocal/data
COPY --from=program /ringleader /usr/local/bin/
WORKDIR /home/dynamodblocal
EXPOSE 7000 8000
# A published port does not lead to the loopback address of a container.
ENV RINGLEADER_LOCAL_HOST=::
# As process 1, a node that still waits for its cluster would ignore SIGTERM.
ENTRYPOINT ["tini", "--", "ringleader"]
CMD ["local", "-inMemory"]

# With the user id of DynamoDB Local, for a directory of the host that only this id may write to.
FROM common AS local
USER 1000:1000

FROM common
USER 10001:10001
