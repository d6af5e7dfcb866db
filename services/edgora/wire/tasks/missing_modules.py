"""The one table of the standard modules that servers lack, for functions and for the gateway's scripts."""


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


REMOVED = _names(
    "aifc asynchat asyncore audioop cgi cgitb chunk crypt distutils imghdr imp lib2to3 mailcap msilib nis nntplib "
    "ossaudiodev pipes smtpd sndhdr spwd sunau telnetlib uu xdrlib"
)
"""Python 3.14 no longer has these. An environment may have an older one."""
ONLY_NATIVE = _names("bz2 ctypes fcntl grp lzma mmap pty pwd resource ssl termios tty")
"""The sandbox lacks their C extensions, and a native environment has them."""
LEFT_OUT = _names("compression.zstd curses ensurepip idlelib readline syslog tkinter turtle turtledemo venv")
"""The sandbox lacks these too, and a server's own Python may."""
ONLY_WINDOWS = _names("msvcrt nt winreg winsound")
"""No server has these. A function may still name them: in a branch for Windows, or as the home of `os.getcwd` there."""
