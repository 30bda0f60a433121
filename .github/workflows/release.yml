name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}

jobs:
  # With --full, a skipped test fails its suite.
  suites:
    uses: ./.github/workflows/suites.yml
    with:
      selection: --full

  # The runner's image has Buildah and Helm.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - run: npm ci
      - run: npm run release -- "$TAG" --out artifacts
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: artifacts
          compression-level: 0
          if-no-files-found: error

  # A job of its own, so that no dependency's code runs with permission to write.
  attach:
    needs: [suites, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - run: >-
          gh release create "$TAG" holdfast-* SHA256SUMS --verify-tag --title "Holdfast ${TAG#v}"
          --notes "[Changelog]($DOCS/CHANGELOG.md), [installation]($DOCS/docs/guide/install.md),
          [upgrade notes]($DOCS/docs/operations/upgrade-notes.md)"
        env:
          DOCS: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

  # The jobs below run only if the repository's owner has set their variables (CONTRIBUTING.md, "Publishing to a registry").
  publish-package:
    needs: attach
    if: vars.NPM_REGISTRY != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # Trusted publishing: npm exchanges this job's OIDC token for a short-lived one. The registry trusts this file's name and this environment.
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm publish "./holdfast-${TAG#v}.tgz" --registry "$NPM_REGISTRY"
        env:
          NPM_REGISTRY: ${{ vars.NPM_REGISTRY }}

  publish-image-and-chart:
    needs: attach
    if: vars.OCI_NAMESPACE != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: |
          version=${TAG#v} registry=${OCI_NAMESPACE%%/*}
          docker login "$registry" --username "$OCI_USERNAME" --password-stdin <<<"$OCI_PASSWORD"
          helm registry login "$registry" --username "$OCI_USERNAME" --password-stdin <<<"$OCI_PASSWORD"
          docker load --input "holdfast-image-$version-amd64.tar.gz"
          docker tag "holdfast:$version" "$OCI_NAMESPACE/holdfast:$version"
          docker push "$OCI_NAMESPACE/holdfast:$version"
          helm push "holdfast-chart-$version.tgz" "oci://$OCI_NAMESPACE/charts"
        env:
          OCI_NAMESPACE: ${{ vars.OCI_NAMESPACE }}
          OCI_USERNAME: ${{ secrets.OCI_USERNAME }}
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD }}
