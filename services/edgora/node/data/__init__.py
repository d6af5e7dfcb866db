"""Modules, files, inputs and results: uploaded, stored within quotas, exchanged with other servers, delivered."""
