"""What Edgora needs of Python and the operating system. These modules import nothing else of ours."""
