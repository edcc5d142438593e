# `sam build` runs this target. The layer is pure Python, so the build only copies the source.
build-Core:
	mkdir -p "$(ARTIFACTS_DIR)/python"
	cp -R src/eip_arbiter "$(ARTIFACTS_DIR)/python/"
	find "$(ARTIFACTS_DIR)" -name __pycache__ -prune -exec rm -rf {} +
