"""A journal on disk. For `Journal(PATH)` there are:

PATH           the lines of JSON that released clients write; it is only read (`lines`)
PATH.sqlite    the records (`database`, `table`, `retention`, `leftovers`)
PATH.open/     a file for each client that has got results and is not closed (`handover`)
PATH.maps/     results that can be taken up (`maps.resuming`)
"""
