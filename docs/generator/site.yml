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
  - Start:
      - First program: index.md
      - All pages: contents.md
      - start/installing.md
      - start/tutorial-keras.md
      - start/tutorial-pytorch.md
      - start/tutorial-companies.md
      - start/rounds.md
      - start/questions.md
  - Train:
      - train/own-code.md
      - train/fine-tuning.md
      - train/recipes.md
      - train/flower.md
      - train/tff.md
      - train/models.md
      - train/tasks.md
      - train/study.md
      - train/text.md
      - train/early-stopping.md
      - train/stopping.md
      - train/non-iid.md
      - train/gpus.md
      - train/large-models.md
      - train/privacy.md
      - train/secure-aggregation.md
      - train/differential-privacy.md
      - train/poisoning.md
      - train/own-algorithm.md
      - train/guard.md
      - train/mistakes.md
      - train/pay.md
      - train/common-errors.md
  - Operate:
      - operate/participant.md
      - operate/faults.md
      - operate/cluster.md
      - operate/operations.md
      - operate/upgrading.md
      - operate/security-fixes.md
      - operate/market.md
      - operate/approvals.md
      - operate/web-interface.md
      - operate/companies.md
      - operate/existing-channel.md
      - operate/test-network.md
      - operate/docker.md
      - operate/kubernetes.md
  - Audit:
      - audit/model-files.md
      - audit/verification.md
      - audit/audit.md
  - Analyse:
      - analyse/data.md
      - analyse/browser.md
      - analyse/statistics.md
      - analyse/results.md
      - analyse/crossing.md
      - analyse/decisions.md
      - analyse/time-series.md
      - analyse/devices.md
  - Extend:
      - extend/own-library.md
      - extend/own-kinds.md
      - extend/own-studies.md
      - extend/custom-trainers.md
      - extend/architecture.md
      - files/CONTRIBUTING.md
      - files/tests/README.md
  - Reference:
      - reference/api.md
      - reference/warnings.md
      - reference/task-settings.md
      - reference/own-code-rules.md
      - reference/scoring.md
      - reference/problems.md
      - reference/timeouts.md
      - reference/formulas.md
      - reference/transfers.md
      - reference/privacy-details.md
      - reference/profile.md
      - reference/ports.md
      - reference/devnet.md
      - reference/environment.md
      - reference/glossary.md
      - reference/model-fields.md
      - Python: reference/python
      - Commands: reference/commands
      - Errors: reference/errors
      - files/SECURITY.md
      - files/CHANGELOG.md
  - Measurements:
      - measurements/measured.md
  - Specification:
      - specification/protocol.md
      - specification/codec.md
      - specification/score-exchange.md
      - specification/crossing-protocol.md
      - Contract: reference/contract.md
