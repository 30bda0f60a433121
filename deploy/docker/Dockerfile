# From the root of a checkout: docker build --file deploy/docker/Dockerfile --tag holdfast:0.13.0 .
# The RocksDB binary is built for glibc, so the image is based on Debian.
FROM node:26-bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1
WORKDIR /opt/holdfast
COPY . .
RUN npm ci && npm prune --omit=dev --omit=peer --ignore-scripts && rm -rf node_modules/.cache
# Remove what a node never loads: addons for other platforms and for the Bare runtime, C sources, types and source maps.
RUN find node_modules/*/prebuilds -mindepth 1 -maxdepth 1 ! -name "linux-$(node --print process.arch)" -exec rm -r {} + \
    && find node_modules -type f -regextype posix-extended -regex '.*\.(bare|[ch](pp)?|d\.[cm]?ts|[cm]?[jt]s\.map)' -delete \
    && find node_modules -type d -empty -delete

FROM node:26-bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1 ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 1000 -g 1000 /var/lib/holdfast \
    && ln -s /opt/holdfast/dist/cli/main.js /usr/local/bin/holdfast
WORKDIR /opt/holdfast
COPY --from=build /opt/holdfast/package.json /opt/holdfast/LICENSE /opt/holdfast/NOTICE ./
COPY --from=build /opt/holdfast/node_modules node_modules
COPY --from=build /opt/holdfast/native native
COPY --from=build /opt/holdfast/protocols protocols
COPY --from=build /opt/holdfast/dist dist
COPY --from=build /opt/holdfast/tools/fill-compile-cache.ts tools/
RUN install -d -o 1000 -g 1000 node_modules/.cache
USER 1000:1000
# The compile cache is specific to the Node.js version, the user and the file paths, so this stage fills it.
RUN ["node", "tools/fill-compile-cache.ts", "dist/cli/main.js"]
ENV HOLDFAST_DATA_DIR=/var/lib/holdfast/data
ENV HOLDFAST_HOST=0.0.0.0
ENV HOLDFAST_HTTP_PORT=9091
VOLUME /var/lib/holdfast
EXPOSE 6379 7400 9091 19530
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s CMD ["node", "-e", "fetch(`http://${process.env.HOLDFAST_HOST}:${process.env.HOLDFAST_HTTP_PORT}/readyz`).then((r) => process.exit(r.ok ? 0 : 1))"]
ENTRYPOINT ["holdfast"]
CMD ["start"]
