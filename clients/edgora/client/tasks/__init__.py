"""A task on the device's side, from its offer to its verified result. Start reading at `flow`."""
