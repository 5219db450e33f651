# Zensical's settings. `make docs` copies them to build/manual, to which their paths are relative.
site_name: fabric-fl
site_description: Federated learning without a central server, on Hyperledger Fabric and TensorFlow Federated
theme:
  font: false  # The theme would load fonts from another host.
  icon: {logo: material/vector-triangle}
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey, accent: indigo}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey, accent: indigo}
  features: [content.code.copy, navigation.footer, navigation.prune, navigation.tabs, search.highlight, toc.follow]
extra_css: [site.css]
extra: {generator: false}

markdown_extensions:
  - sane_lists  # A numbered list continues after a block of code.
  - tables
  - pymdownx.highlight: {line_spans: line}  # site.css indents the rest of a long line.
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: {kwds: {case: lower}}  # GitHub's anchors, so that one link works in both places

plugins:
  - search: {separator: '[\s\-,:;!=\[\]()"`/]+|\.(?!\w)'}  # job.private is one word.
  - mkdocstrings:
      handlers:
        python:
          paths: [../.., ../../chaincode, ../../device]
          options:
            docstring_section_style: list
            docstring_options: {warn_unknown_params: false, warn_missing_types: false}
            filters: ["!^_"]
            heading_level: 2
            inherited_members: true
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_root_heading: true
            show_root_full_path: false
            show_signature_annotations: true
            show_source: false

nav:
  - Federated learning:
      - First program: index.md
      - Installing: installing.md
      - tutorial-pytorch.md
      - How a round works: rounds.md
      - Train:
          - own-code.md
          - study.md
          - own-library.md
          - TensorFlow Federated: tff.md
          - models.md
          - large-models.md
          - own-kinds.md
          - api.md
          - Task files: tasks.md
          - mistakes.md
          - guard.md
          - Coming from Flower: flower.md
      - Contributions and tokens:
          - pay.md
          - market.md
      - Privacy:
          - What leaves, and who can read it: privacy.md
          - privacy-details.md
      - Hyperledger Fabric:
          - operations.md
          - participant.md
          - web-interface.md
          - existing-channel.md
          - companies.md
          - test-network.md
          - Docker: docker.md
          - Kubernetes: kubernetes.md
          - devnet.md
      - Audit:
          - model-files.md
          - verification.md
          - With Fabric's command line: audit.md
  - Tables and analyses:
      - data.md
      - browser.md
      - approvals.md
      - statistics.md
      - results.md
      - crossing.md
      - own-studies.md
      - Decision rules: decisions.md
      - devices.md
  - Reference:
      - Python: reference/python
      - Commands: reference/commands
      - reference/task-fields.md
      - Contract: reference/contract.md
      - Errors: reference/errors
      - custom-trainers.md
      - environment.md
      - glossary.md
  - Internals:
      - protocol.md
      - codec.md
      - crossing-protocol.md
      - Measurements: measured.md
      - architecture.md
      - files/CONTRIBUTING.md
      - files/CHANGELOG.md
