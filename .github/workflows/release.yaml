# CONTRIBUTING.md lists the optional repository settings.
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
      GH_TOKEN: ${{ github.token }}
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

      - name: Log in to the configured registry, or else to GitHub's own
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          if [[ -z $REGISTRY ]]; then
            # Of GitHub's package registries, only the container registry has a domain of its own.
            # The list can also have GitHub's general domains.
            own_domains='[.domains.packages[] | ltrimstr("*.") | select(split(".") | length == 2) | select(startswith("github") | not)] | unique'
            host=$(gh api meta --jq "$own_domains | select(length == 1)[]")
            REGISTRY="${host:?cannot find the container registry; set the repository variable REGISTRY}/$GITHUB_REPOSITORY_OWNER"
          fi
          docker login "${REGISTRY%%/*}" --username "$REGISTRY_USERNAME" --password-stdin <<< "$REGISTRY_PASSWORD"
          helm registry login "${REGISTRY%%/*}" --username "$REGISTRY_USERNAME" --password-stdin <<< "$REGISTRY_PASSWORD"
          echo "REGISTRY=$REGISTRY" >> "$GITHUB_ENV"

      - name: Build the wheel, and push the image and the chart
        env:
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}
        run: |
          python -m pip install --require-hashes --requirement requirements/build.txt
          .ci/release "${GITHUB_REF_NAME#v}" "$REGISTRY" dist

      - name: Create the GitHub release
        run: gh release create "$GITHUB_REF_NAME" dist/*.whl dist/*.tgz --verify-tag --notes-file dist/notes.md
