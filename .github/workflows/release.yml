# Publishes a tag. docs/maintaining.md#make-a-release has the steps, and the settings that the repository needs.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

defaults:
  run:
    shell: bash

env:
  REGISTRY: ghcr.io

jobs:
  tag:
    name: The tag names the version
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
      charts: ${{ steps.names.outputs.charts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python3 tools/release_tag.py "$GITHUB_REF_NAME"
      # A registry accepts only lower case.
      - id: names
        run: |
          {
            echo "version=${GITHUB_REF_NAME#v}"
            echo "image=$REGISTRY/${GITHUB_REPOSITORY,,}"
            echo "charts=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >>"$GITHUB_OUTPUT"

  # These also build the wheels and the source archive.
  checks:
    needs: tag
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read

  build:
    name: Build the chart and the site
    needs: tag
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Package the chart, with the release's image as its default
        run: |
          sed -i "s|^image: .*|image: $IMAGE|" charts/ottla/values.yaml
          helm package charts/ottla --destination chart
          helm template chart/*.tgz | grep --fixed-strings "image: \"$IMAGE\""
        env:
          IMAGE: ${{ needs.tag.outputs.image }}:${{ needs.tag.outputs.version }}
      - uses: actions/upload-artifact@v5
        with:
          name: chart
          path: chart/
          if-no-files-found: error
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python3 tools/published_docs.py site "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$GITHUB_SHA"
      - run: pip install '.[docs]' && mkdocs build
        env:
          OTTLA_PURE: "1"
      - uses: actions/upload-pages-artifact@v4
        with:
          path: site/
          # The default of one day would end before a late approval or a second attempt.
          retention-days: 30

  image:
    name: Publish the image for ${{ matrix.architecture }}
    needs: [tag, checks, build]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    env:
      IMAGE: ${{ needs.tag.outputs.image }}:${{ needs.tag.outputs.version }}-${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --tag "$IMAGE" --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - run: docker run --rm --entrypoint ottla "$IMAGE" --version
      - run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$IMAGE"
        env:
          TOKEN: ${{ github.token }}

  chart:
    name: Publish the image's index and the chart
    needs: [tag, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: chart
      - run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker buildx imagetools create --tag "$IMAGE" "$IMAGE-amd64" "$IMAGE-arm64"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push ./*.tgz "oci://$CHARTS"
        env:
          TOKEN: ${{ github.token }}
          IMAGE: ${{ needs.tag.outputs.image }}:${{ needs.tag.outputs.version }}
          CHARTS: ${{ needs.tag.outputs.charts }}

  # After the image and the chart, because a file on PyPI can never be replaced.
  pypi:
    name: Publish the wheels and the source archive
    needs: chart
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          pattern: dist-*
          path: dist/
          merge-multiple: true
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          # Lets a second attempt finish an interrupted upload.
          skip-existing: true

  site:
    name: Publish the site
    needs: pypi
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    permissions:
      id-token: write
      pages: write
    steps:
      - id: deployment
        uses: actions/deploy-pages@v4
