# CONTRIBUTING.md lists the required repository settings.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yaml

  publish:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: azure/setup-helm@v4
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3

      - name: Check that the tag matches the package, chart and changelog
        run: |
          : "${REGISTRY:?set the repository variable REGISTRY}"
          version="${GITHUB_REF_NAME#v}"
          set -x
          grep -Fx "__version__ = \"$version\"" controller/util/version.py
          grep -Fx "version: $version" charts/hpa-controller/Chart.yaml
          awk -v version="$version" '/^## / { found = ($2 == version); next } found' CHANGELOG.md > notes.md
          test -s notes.md
          echo "VERSION=$version" >> "$GITHUB_ENV"

      - name: Build the wheel and the chart
        run: |
          python -m pip install --require-hashes --requirement requirements/build.txt
          python -m hatchling build --target wheel
          sed -i "s|^  registry: \"\"|  registry: $REGISTRY|" charts/hpa-controller/values.yaml
          helm package charts/hpa-controller --destination dist

      - name: Push the image and the chart
        env:
          REGISTRY_USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          docker login "${REGISTRY%%/*}" --username "$REGISTRY_USERNAME" --password-stdin <<< "$REGISTRY_PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$REGISTRY_USERNAME" --password-stdin <<< "$REGISTRY_PASSWORD"
          docker buildx build --platform linux/amd64,linux/arm64 --tag "$REGISTRY/hpa-controller:$VERSION" --push .
          helm push "dist/hpa-controller-$VERSION.tgz" "oci://$REGISTRY/charts"

      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file notes.md
