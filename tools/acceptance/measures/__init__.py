"""What is measured, one module for each part of AWS; `tools.acceptance.order` has the order."""
