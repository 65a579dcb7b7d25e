# hooks.py supplies the pages and the navigation.
site_name: consensus_bench
site_description: A benchmark suite for consensus protocols
docs_dir: static
site_dir: ../../build/site
use_directory_urls: false
hooks: [hooks.py]
extra_css: [site.css]

theme:
  name: material
  font: false  # the default fonts come from another host
  favicon: icon.svg
  logo: icon.svg
  palette: { primary: white }
  features: [navigation.sections]

plugins:
  - search:
      separator: '[\s\-,:=/`()\[\]"]+|\.(?!\d)'
      fields:
        tags: { boost: 2000 }  # keywords.py; at the default, one matching keyword would outrank any title

validation:
  nav:
    omitted_files: ignore  # sources and results
    not_found: ignore  # the report and the game are added later; links.py checks the finished folder
