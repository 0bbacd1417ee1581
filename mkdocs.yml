# `make site` builds the manual into build/site.
site_name: pytest-swarm-rollout
site_dir: build/site
repo_url: !ENV [REPOSITORY_URL, null]
edit_uri: ""
strict: true
hooks: [.ci/source_links.py]
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            docstring_section_style: list
            docstring_options: {warn_missing_types: false} # the types of keywords are in a TypedDict
            heading_level: 3
            line_length: 100
            members: false
            separate_signature: true
            show_bases: false
            show_if_no_docstring: true
            show_labels: false
            show_root_full_path: false
            show_root_heading: true
            show_root_toc_entry: false
            show_signature_annotations: true
            show_source: false
markdown_extensions: [pymdownx.superfences] # for the examples in docstrings
extra_css: [site.css]
theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another site
validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - README.md
  - Tutorial:
      - first-test.md
  - Guides:
      - your-stack.md
      - recipes.md
      - ci.md
      - locust-files.md
      - locust-imports.md
      - services.md
      - loads.md
      - workers.md
      - writes.md
      - dns.md
      - faults.md
      - report.md
      - proxies.md
      - engines.md
      - bench.md
      - pull-requests.md
      - stacks.md
      - watch.md
      - own-machines.md
      - upgrading.md
      - development.md
  - Reference:
      - reference.md
      - options.md
      - reference-commands.md
      - reference-findings.md
      - reference-rules.md
  - Explanation:
      - sweeps.md
      - jobs.md
      - shutdown.md
      - version-skew.md
      - orchestrator.md
      - measurements.md
  - Benchmarks:
      - benchmarks/sweeps.md
      - benchmarks/jobs.md
      - benchmarks/causes.md
      - benchmarks/teams.md
      - benchmarks/locust-files.md
      - benchmarks/shutdown.md
      - benchmarks/results.md
      - benchmarks/mesh.md
      - benchmarks/planned-changes.md
      - benchmarks/faults.md
      - benchmarks/scale.md
      - benchmarks/releases.md
      - benchmarks/pull-requests.md
      - benchmarks/incidents.md
      - benchmarks/deploys.md
