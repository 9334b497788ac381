# The hooks call make, so they use the same locked tool versions as CI.
repos:
  - repo: local
    hooks:
      - id: check
        name: Check formatting, lint, types and imports
        entry: make check
        language: system
        files: \.(py|toml)$
        pass_filenames: false
      - id: docs
        name: Build the documentation
        entry: make docs
        language: system
        files: ^(docs/|charts/|mkdocs\.yml$)
        pass_filenames: false
