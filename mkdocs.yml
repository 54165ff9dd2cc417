# The manual as a site: `make docs` builds it into out/site, `.venv/bin/mkdocs serve` shows it.
# docs/site_hooks.py expands the patterns in `nav`, and adds files outside docs/ as repository/PATH.
site_name: Econode
site_description: Peer-to-peer tasks, auctions and payments between owners who do not trust one another
site_dir: out/site
use_directory_urls: false
strict: true
hooks: [docs/site_hooks.py]
plugins: [search]
exclude_docs: |
  /*.py
  __pycache__/

validation:
  nav: {omitted_files: warn, not_found: warn, absolute_links: warn}
  links: {not_found: warn, anchors: warn, absolute_links: warn, unrecognized_links: warn}
not_in_nav: /repository/*/

theme:
  name: material
  font: false
  features: [navigation.tabs, navigation.indexes, navigation.footer, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

markdown_extensions:
  - tables
  - toc:
      permalink: true
      toc_depth: 3
      # The anchors that repository hosts make, so that one link works there and here.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - {name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format ""}

nav:
  - Guides:
      - index.md
      - Overview: repository/README.md
      - quickstart.md
      - install.md
      - exec.md
      - projects.md
      - sweeps.md
      - queue.md
      - automation.md
      - workspaces.md
      - pool.md
      - models.md
      - agents-memory.md
      - selling.md
      - checks.md
      - credits.md
      - owner.md
      - machines.md
      - containers.md
      - operations.md
      - faq.md
      - glossary.md
      - performance.md
  - Reference:
      - Interfaces:
          - reference/cli.md
          - reference/python.md
          - reference/api.md
          - reference/local-api.md
          - reference/config.md
          - reference/input.md
          - reference/dashboard.md
      - Agents, tasks and calls:
          - reference/agents.md
          - reference/tasks.md
          - reference/calls.md
          - reference/jobs.md
      - Commands:
          - reference/commands.md
          - reference/projects.md
          - reference/environments.md
          - reference/queue.md
          - reference/sweeps.md
          - reference/automation.md
          - reference/command-options.md
      - Functions, models and memory:
          - reference/functions.md
          - reference/models.md
          - reference/memory.md
      - Trust:
          - reference/checks.md
          - reference/sandboxes.md
          - reference/privacy.md
      - Operation:
          - reference/sharing.md
          - reference/members.md
          - reference/operations.md
          - reference/errors.md
          - reference/home.md
          - reference/networking.md
          - reference/recovery.md
          - reference/upgrading.md
          - reference/installing.md
          - reference/deploy.md
      - Monitoring:
          - reference/metrics.md
          - reference/logs.md
          - reference/anomalies.md
          - reference/bounds.md
  - Extras:
      - Tutorials:
          - extras/devnet.md
          - extras/guide.md
          - extras/programs.md
      - Work and prices:
          - extras/scripts.md
          - extras/graphs.md
          - extras/ask.md
          - extras/dask.md
          - extras/market.md
          - extras/forecasts.md
      - Shared state:
          - extras/documents.md
          - extras/cells.md
          - extras/actors.md
          - extras/application-data.md
      - Networks:
          - extras/integrations.md
          - extras/decisions.md
          - extras/light-nodes.md
          - extras/growth.md
  - Specification:
      - spec/protocol.md
      - spec/protocol-*.md
      - spec/consensus-transitions.md
      - spec/threat-model.md
  - Development:
      - repository/CONTRIBUTING.md
      - repository/ARCHITECTURE.md
      - development/concepts.md
      - development/testing.md
      - development/measurements.md
      - development/collusion.md
      - Design decisions:
          - adr/index.md
          - adr/*.md
      - Project:
          - repository/*.md
