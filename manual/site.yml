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

# `fabric-fl docs` lists the pages in this order, too.
nav:
  - Tutorials:
      - First program: index.md
      - Installing: installing.md
      - Keras on Hyperledger Fabric: tutorial-keras.md
      - Your own PyTorch model: tutorial-pytorch.md
      - Three companies: tutorial-companies.md
      - study.md
  - Guides:
      - Train:
          - own-code.md
          - Lightning, Trainer and JAX: recipes.md
          - Coming from Flower: flower.md
          - TensorFlow Federated: tff.md
          - models.md
          - tasks.md
          - mistakes.md
          - guard.md
          - common-errors.md
      - Run a network:
          - participant.md
          - operations.md
          - Tokens: market.md
          - approvals.md
          - web-interface.md
      - Deploy:
          - companies.md
          - existing-channel.md
          - test-network.md
          - Docker: docker.md
          - Kubernetes: kubernetes.md
      - Audit:
          - model-files.md
          - verification.md
          - Audit with Fabric's command line: audit.md
      - Tables and analyses:
          - data.md
          - browser.md
          - statistics.md
          - crossing.md
          - Decision rules: decisions.md
          - devices.md
      - Extend:
          - own-library.md
          - own-kinds.md
          - own-studies.md
  - Explanations:
      - How a round works: rounds.md
      - pay.md
      - What leaves, and who can read it: privacy.md
      - privacy-details.md
      - files/SECURITY.md
      - large-models.md
      - results.md
      - Measurements: measured.md
      - architecture.md
  - Reference:
      - Training:
          - api.md
          - own-code-rules.md
          - flower-rules.md
          - task-settings.md
          - reference/task-fields.md
          - custom-trainers.md
      - Networks:
          - profile.md
          - ports.md
          - devnet.md
          - environment.md
      - Protocol:
          - protocol.md
          - codec.md
          - crossing-protocol.md
          - Contract: reference/contract.md
      - Python: reference/python
      - Commands: reference/commands
      - Errors: reference/errors
      - glossary.md
      - files/CONTRIBUTING.md
      - files/CHANGELOG.md
