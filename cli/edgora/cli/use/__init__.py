"""Commands for using a platform: tasks, kernels, the wallet and pins."""
