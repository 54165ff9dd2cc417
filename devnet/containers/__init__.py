"""Programs that the services of compose.yaml run."""
