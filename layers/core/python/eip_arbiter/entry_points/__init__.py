"""The entry points of the Lambda functions. Importing one creates that function's AWS clients.

The handlers in the project's `functions/` directory only import `lambda_handler` from here. During
a stack update, the old handlers briefly run with the new layers, so these names must not change.
"""
