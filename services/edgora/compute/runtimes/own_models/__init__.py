"""Runs the models that this server's operator has installed, in native onnxruntime (models.md).

A node imports neither onnxruntime nor numpy. Only the installer and the worker processes do.

folder          the installed models of a machine, each with its card
installer       copies a model there
graph           what the installer reads from a graph: its inputs, its work, and the activation that proves a run
tariff          fits a model's tariff to trial runs
session         onnxruntime with fixed options, and made-up inputs for it
worker          the process that runs one model, and its self-test
long_attention  the part of that test which shows whether the size of a cache changes bits
messages        what it and the node say to each other
confinement     what that process may still do
pool            the workers of one model, as the node sees them
runtime         one task in a class
generating      what differs for models of chat and speech
"""
