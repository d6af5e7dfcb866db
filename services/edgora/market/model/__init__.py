"""The market's state, the context in which a block is executed, and the formulas for plans and costs."""
