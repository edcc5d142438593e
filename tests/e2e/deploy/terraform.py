"""The real Terraform with HashiCorp's own AWS provider, 3.39.0 of 2021, against an emulator.

The provider is in a wheel of `tools/requirements/e2e.txt`; no newer one is to be had that way.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path

from tests.e2e.deploy.emulator import ROOT
from tests.support.prerequisites import require

_SETTINGS = """
provider_installation {{
  dev_overrides {{
    "hashicorp/aws" = "{provider}"
  }}
}}
"""
_OVERRIDE = """
provider "aws" {{
  region                      = "{region}"
  access_key                  = "test"
  secret_key                  = "test"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  endpoints {{
    cloudformation = "{url}"
    ec2            = "{url}"
    iam            = "{url}"
    sts            = "{url}"
  }}
}}

module "control_plane" {{
  bucket = "{bucket}"
}}

module "web" {{
  nodes = {{
    n1 = {{ instance_id = "{ids[0]}" }}
    n2 = {{ instance_id = "{ids[1]}", options = {{ interface = "{ids[2]}" }} }}
  }}
  addresses = {{
    eip = {{ allocation_id = "{address}" }}
  }}
}}
"""


class Terraform:
    """A copy of the examples, and the command in the one that uses the modules."""

    def __init__(self, folder: Path) -> None:
        require("terraform", available=shutil.which("terraform") is not None)
        packages = ROOT / ".venv-e2e"
        require(".venv-e2e (make .venv-e2e/.ok)", available=packages.exists())
        (packed,) = packages.rglob("terraform-provider-aws_3.39.0_linux_amd64.zip")
        provider = folder / "provider"
        shutil.unpack_archive(packed, provider)
        for program in provider.iterdir():
            program.chmod(0o755)
        settings = folder / "settings"
        settings.write_text(_SETTINGS.format(provider=provider))
        self.examples = folder / "examples"
        shutil.copytree(ROOT / "examples/terraform", self.examples)
        self._at = self.examples / "example"
        self._environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "TF_CLI_CONFIG_FILE": str(settings),
            "CHECKPOINT_DISABLE": "1",
        }
        self.run("get")  # the modules; the provider is there, so there is nothing to initialize

    def use(self, url: str, region: str, bucket: str, ids: list[str], address: str) -> None:
        """Names what is there, as a user would: two instances, an interface, an address."""
        values = {"url": url, "region": region, "bucket": bucket, "ids": ids, "address": address}
        (self._at / "override.tf").write_text(_OVERRIDE.format(**values))

    def refused(self, module: str, values: str) -> str:
        """What Terraform says against values for a module of the example."""
        (self._at / "wrong_override.tf").write_text(f'module "{module}" {{\n{values}\n}}\n')
        return self.run("plan", status=1)

    def run(self, *arguments: str, status: int = 0, at: str = "example") -> str:
        """What a command of Terraform prints."""
        done = subprocess.run(
            ["terraform", *arguments, "-no-color"],
            cwd=self.examples / at,
            env=self._environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def outputs(self) -> dict[str, str]:
        """The example's outputs."""
        return {
            name: value["value"] for name, value in json.loads(self.run("output", "-json")).items()
        }
