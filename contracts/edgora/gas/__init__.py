"""Gas costs of the contract's functions, measured on anvil and compared with the papers and with other projects.

Anvil is Foundry's local EVM chain. This package serves `edgora gas` and the contract's tests. It may import `adapters`
and the layers below, but no node, client or allocator. A new measurement goes into `measure`, its budget into `limits`,
its meaning into `rows`, and its function into `functions`.

Measuring:

certified      valid headers, receipts and certificates, built without a ledger
testbed        a deployed contract with registered servers and a fixed clock
measure        the gas of each contract call: the committed gas table
rows           what each row of that table means
batches        the sizes of a sweep, and its CSV file
functions      which functions that table leaves out
call_file      the file in which a user adds calls
own_calls      the gas of those calls
paper_trading  the gas of a plain implementation of the BaaS paper's two functions

Judging the figures:

limits         the budget of each measurement
profile        a transaction's gas by cause
compare        a paid task against a trade in other systems
break_even     the smallest task that is worth settling
"""
