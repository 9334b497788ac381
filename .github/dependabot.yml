# The Go modules under tests/ pin the releases that the tests compare with, so they are updated by hand.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      actions:
        patterns: ["*"]

  # Run `make lock` on the branch of each update, because the lock files constrain each other.
  - package-ecosystem: pip
    directory: /requirements
    schedule:
      interval: monthly
    cooldown:
      default-days: 7
    groups:
      python:
        patterns: ["*"]
