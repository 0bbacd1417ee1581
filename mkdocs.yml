# `make site` builds the manual into build/site.
site_name: pytest-swarm-rollout
site_dir: build/site
repo_url: !ENV [REPOSITORY_URL, null]
edit_uri: ""
strict: true
hooks: [.ci/source_links.py]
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
  - Use the plugin:
      - Tutorial: guide/tutorial.md
      - guide/test-a-release.md
      - guide/what-a-pass-means.md
      - guide/loads.md
      - Policies, scaling, DNS and failover: guide/scaling-dns-failover.md
      - guide/read-a-failure.md
      - CI and machines: guide/ci.md
      - guide/recipes.md
      - Benchmark: guide/benchmark.md
  - Reference:
      - Python API: reference/api.md
      - reference/options.md
      - reference/budgets.md
      - reference/reports.md
      - reference/causes.md
      - reference/findings.md
      - reference/compose-files.md
      - reference/services.md
      - reference/update-policy.md
      - reference/search.md
      - reference/clusters.md
      - reference/locust-files.md
      - reference/load-generator.md
      - reference/read-back.md
      - reference/sweeps.md
      - reference/changed-code.md
      - reference/jobs.md
      - reference/shutdown.md
      - reference/heuristics.md
  - Other commands:
      - commands/check.md
      - commands/skew.md
      - commands/version-skew.md
      - commands/skew-rules.md
      - commands/watch.md
      - commands/options.md
  - swarmd:
      - swarmd/updates.md
      - swarmd/install.md
  - The project:
      - results.md
      - development.md
