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
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.11"
      - uses: azure/setup-helm@1a275c3b69536ee54be43f2070a358922e12c8d4 # v4.3.1
      - uses: docker/setup-qemu-action@c7c53464625b32c7a7e944ae62b3e17d2b600130 # v3.7.0
      - uses: docker/setup-buildx-action@8d2750c68a42422c14e847fe6c8ac0403b4cbd6f # v3.12.0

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
          docker buildx build --platform linux/amd64,linux/arm64 --tag "$REGISTRY/hpa-controller:$VERSION" \
            --label "org.opencontainers.image.version=$VERSION" \
            --label "org.opencontainers.image.revision=$GITHUB_SHA" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.created=$(date --utc +%FT%TZ)" \
            --sbom=true --provenance=mode=max --push .
          helm push "dist/hpa-controller-$VERSION.tgz" "oci://$REGISTRY/charts"

      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file notes.md
