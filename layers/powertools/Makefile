# `sam build` runs this target in a copy of this directory. SAM's own Python builder would require
# Python 3.14 on the build machine.

# Reading the file as text gives the same hash for any line endings.
LOCK_HASH := $(shell python3 -c "import hashlib; \
	print(hashlib.sha256(open('requirements.txt').read().encode()).hexdigest()[:8])")

# SAM_PID lets install.py find sam's Python interpreter. The shell's parent ($PPID) is make, and the
# fourth field of make's /proc/PID/stat is the ID of make's parent, which is sam.
#
# ARTIFACTS_DIR is for the built copy of the template, which releases and `sam local` use.
# The last command creates the directory that template.yaml deploys, so a failed build leaves none.
build-Powertools:
	SAM_PID="$$(cut -d ' ' -f 4 /proc/$$PPID/stat 2>/dev/null)" python3 install.py layer/python
	rm -rf layer/python/bin
	cp -R layer/python "$(ARTIFACTS_DIR)/"
	mv layer "$(ARTIFACTS_DIR)/../run-sam-build-first-$(LOCK_HASH)"
