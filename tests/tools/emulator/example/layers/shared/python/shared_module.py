"""A module that the functions import from a layer."""

GREETING = "from the layer"
