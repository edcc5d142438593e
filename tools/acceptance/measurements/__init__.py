"""The measurements, grouped by subject. `tools.acceptance.steps` defines their order."""
