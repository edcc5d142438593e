"""The faults that a run can inject, and the functions that schedule them."""
