# Proposes updates of the actions, which the workflows pin by commit.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
