# One command for each job. `make` alone lists them.
PYTHON ?= python3
VENV := .venv
PY := $(VENV)/bin/python
PIP_INSTALL := -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes -r
SEEDS ?= 200
ROUNDS ?= 20
WHICH ?= 2026-03
SEED ?= 1
INPUTS ?= 2000
DRAWS ?= 100
MINUTES ?= 60
SOURCES := layers/contract/src layers/core/src layers/vendor functions node_agent/src node_agent/packaging cli examples lab tests bench spec acceptance release
# Without compiled files, each of the many processes would compile the product again.
PYTEST := env -u PYTHONDONTWRITEBYTECODE $(PY) -m pytest --dist loadfile --no-loadscope-reorder
# Tests that ARGS names, by path or with -k, run whether they are quick or not.
NAMED := $(if $(filter --ignore --deselect,$(ARGS)),,$(filter tests/% -k,$(ARGS)))
PYTHONPATH_ALL := layers/contract/src:layers/core/src:node_agent/src:cli/src:.
export SAM_CLI_TELEMETRY := 0

.PHONY: help demo lab lab-faults lab-vote troubles outage matrix test test-all soak assumptions clusters sim sim-mutants bench hostile docs screenshots spec site check lint build deploy remove acceptance release agent-packages repository packages clean

help: ## List the commands
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

demo: $(VENV)/.lab ## Watch a failover on this machine, without root: ARGS=--serve for a dashboard, ARGS="--json FILE"
	@$(PY) -m lab demo $(ARGS)

lab: $(VENV)/.lab packages ## The same on a real Pacemaker cluster, compared with awseip (root): ARGS="--token 3000"
	@$(PY) -m lab real $(ARGS)

lab-faults: $(VENV)/.lab packages ## Inject random faults into real clusters (root): ROUNDS=100, SEED=1, ARGS="--first 7"
	@$(PY) -m lab.rounds --rounds $(ROUNDS) --seed $(SEED) $(ARGS)

lab-vote: $(VENV)/.lab packages ## Compare the quorum device with two_node on real clusters (root): ROUNDS=50, ARGS="--clusters 2"
	@env -u PYTHONDONTWRITEBYTECODE $(PY) -m lab.vote --rounds $(ROUNDS) $(ARGS)

troubles: $(VENV)/.lab packages ## Six troubles on a real cluster, as the person on call meets them (root)
	@$(PY) -m lab.troubles $(ARGS)

outage: $(VENV)/.lab packages ## Replay an AWS outage on a real cluster (root): WHICH=2025-10, 2026-03 or 2026-05
	@$(PY) -m lab outage $(WHICH) $(ARGS)

matrix: $(VENV)/.lab ## Test the package and a failover on other Debian releases (root, debootstrap): ARGS="--releases sid"
	@$(PY) -m lab.matrix $(ARGS)

test: $(VENV)/.dev ## Test the product in about five minutes; one file or test: ARGS=tests/unit/agent/test_log.py
	@$(PYTEST) $(if $(NAMED),,-m quick -n 3) $(ARGS)

test-all: .venv-sam/.ok .venv-emulator/.ok .venv-site/.ok .venv-ways-in/.ok test ## Run all tests (about 50 min); real clusters and the browser need `make packages`
	@$(if $(NAMED),:,$(PYTEST) -m "not quick" -n 4 $(ARGS))
	@$(if $(NAMED),:,cd tests && ../$(PY) -m planted_bugs)

soak: $(VENV)/.dev ## Search for rare faults: MINUTES=60, ARGS="--only rounds"
	@cd tests && ../$(PY) -m soak --minutes $(MINUTES) $(ARGS)

assumptions: $(VENV)/.dev ## Run the acceptance run in an emulated account, with each assumption about AWS false in turn
	@ALL_ASSUMPTIONS=1 $(PY) -m pytest -q -n 3 tests/account/test_assumptions.py $(ARGS)

clusters: $(VENV)/.dev ## Compare the doctor with Pacemaker's scheduler on drawn clusters: DRAWS=100, SEED=7
	@FIRST_DRAW=$(SEED) DRAWS=$(DRAWS) $(PY) -m pytest -q -n 2 tests/integration/agent/doctor/test_generated.py $(ARGS)

sim: $(VENV)/.dev ## Simulate clusters with random faults: SEEDS=1000, ARGS="--first 7"
	@cd tests && ../$(PY) -m simulation --seeds $(SEEDS) --jobs 2 $(ARGS)

sim-mutants: $(VENV)/.dev ## Plant bugs, and count how many seeds find each
	@cd tests && ../$(PY) -m simulation --mutants --seeds 1500 $(ARGS)

bench: $(VENV)/.bench ## Measure everything and write docs/measured.md; the cluster needs root
	@$(PY) -m bench $(ARGS)

docs: $(VENV)/.dev ## Generate docs/rules.md and docs/reference.md
	@cd tests && ../$(PY) -m unit.rules.page
	@cd tests && PYTHONPATH=../layers/contract/src:../layers/core/src:../node_agent/src ../$(PY) -m docs.reference

site: .venv-site/.ok ## Build the docs as a site that works offline: dist/site/index.html
	@.venv-site/bin/sphinx-build -q -W --keep-going -c docs . dist/site
	@echo dist/site/index.html

screenshots: $(VENV)/.dev ## Take the dashboard's pictures for the docs: Chromium, from make packages
	@cd tests && ../$(PY) -m support.screenshots

hostile: $(VENV)/.dev ## Send hostile input to a running agent: INPUTS=100000, ARGS="--python python3.13"
	@cd tests && PYTHONPATH=../layers/contract/src:../node_agent/src ../$(PY) -m support.agent.hostile --inputs $(INPUTS) $(ARGS)

spec: | $(VENV)/bin/python ## Check the formal specification, or a history: ARGS=--long, ARGS="--history FILE"
	@$(PY) -m spec $(ARGS)

lint: $(VENV)/.dev ## Check style, types, imports and the template
	$(VENV)/bin/ruff format --check $(SOURCES)
	$(VENV)/bin/ruff check $(SOURCES)
	$(VENV)/bin/mypy layers/contract/src layers/core/src layers/vendor node_agent/src cli/src lab tests bench spec acceptance release
	MYPYPATH=node_agent/packaging $(VENV)/bin/mypy node_agent/packaging/*.py
	$(VENV)/bin/mypy --python-version 3.10 --cache-dir .mypy_cache/oldest cli/src
	$(VENV)/bin/mypy functions/arbitration/handler.py
	$(VENV)/bin/mypy functions/api/handler.py
	$(VENV)/bin/mypy functions/reconciler/handler.py
	$(VENV)/bin/mypy functions/dashboard/handler.py
	$(VENV)/bin/mypy examples/probe/function/handler.py
	PYTHONPATH=$(PYTHONPATH_ALL) $(VENV)/bin/lint-imports
	$(PY) -m lab.embedded.translate template.yaml > $(VENV)/translated.json
	$(PY) -m lab.embedded.translate examples/probe/template.yaml --parameter Targets=192.0.2.1:80 \
		--parameter AlertTopicArn=arn:aws:sns:eu-central-1:123456789012:notices > $(VENV)/probe.json
	$(VENV)/bin/cfn-lint --template $(VENV)/translated.json $(VENV)/probe.json examples/classic/template.yaml \
		examples/shared-vpc/template.yaml examples/outage/template.yaml \
		examples/alerts/*.yaml

check: test lint build test-all ## Run everything that CI runs, the quick tests first

build: .venv-sam/.ok ## Validate and build the stack with sam, without Docker
	.venv-sam/bin/sam validate --lint --region eu-central-1
	.venv-sam/bin/sam build

deploy: build ## Deploy the stack to your AWS account: ARGS=--guided the first time
	@.venv-sam/bin/python -m release.deploy deploy $(ARGS)

remove: .venv-sam/.ok ## Remove the stack from your AWS account; it says what it would do, and asks
	@.venv-sam/bin/python -m release.deploy remove $(ARGS)

acceptance: $(VENV)/.lab ## Test it in your AWS account; without ARGS="--yes --account ..." it only says what it would do
	@$(PY) -m acceptance $(ARGS)

release: $(VENV)/.dev .venv-sam/.ok ## Build all files of a version from the last commit into dist/release/: SIGN=KEY
	@$(PY) -m release dist/release $(if $(SIGN),--sign $(SIGN)) $(ARGS)

agent-packages: ## Build the agent's .deb, .rpm, single file and SBOM into dist/: SIGN=KEY, MAINTAINER="Name <address>"
	@$(PYTHON) node_agent/packaging/build.py dist $(if $(SIGN),--sign $(SIGN)) $(ARGS)

repository: ## Build dist/repository for apt and dnf, signed with your GnuPG key: SIGN=KEY
	@$(PYTHON) node_agent/packaging/repository.py dist/repository --sign "$(SIGN)"

packages: ## Install the Debian packages that the tests need (root)
	@sh lab/cluster/packages.sh

clean: ## Remove what these commands created
	rm -rf $(VENV) .venv-sam .venv-emulator .venv-site .venv-ways-in .aws-sam dist tests/iam/node_modules

$(VENV)/bin/python:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "Python 3.11 or newer is needed: make PYTHON=python3.13")'
	@$(PYTHON) -m venv $(VENV) || { echo "on Debian: apt-get install python3-venv"; exit 1; }

$(VENV)/.lab: requirements/lab.txt | $(VENV)/bin/python
	@echo "installing what the lab needs (once)"
	@$(PY) $(PIP_INSTALL) requirements/lab.txt
	@touch $@

$(VENV)/.dev: requirements/dev.txt tests/iam/package-lock.json | $(VENV)/bin/python
	@echo "installing what the tests need (once)"
	@$(PY) $(PIP_INSTALL) requirements/dev.txt
	@! command -v npm >/dev/null || npm --prefix tests/iam ci --silent --no-audit --no-fund
	@touch $@ $(VENV)/.lab

$(VENV)/.bench: requirements/bench.txt | $(VENV)/.dev
	@$(PY) $(PIP_INSTALL) requirements/bench.txt
	@touch $@

# Each of these needs versions of its own; the first lines of requirements/*.in say what for.
.venv-%/.ok: requirements/%.txt
	@echo "installing requirements/$*.txt (once)"
	@$(PYTHON) -m venv .venv-$*
	@.venv-$*/bin/python $(PIP_INSTALL) $<
	@touch $@
