"""The CloudWatch dashboard widget, which displays the state, health and history of the clusters."""
