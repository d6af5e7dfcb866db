"""With `--strict-skips`, a skip is a failure: CI installs what its tests need, so a skip means that something broke."""

import pytest


def pytest_addoption(parser):
    parser.addoption("--strict-skips", action="store_true", help="fail a test that is skipped")
    parser.addoption("--may-skip", action="append", default=[], metavar="TEXT", help="unless its reason has this text")


def _judged(report, options):
    if options.strict_skips and report.skipped and not hasattr(report, "wasxfail"):
        file, line, reason = report.longrepr
        if not any(text in reason for text in options.may_skip):
            report.outcome, report.longrepr = "failed", f"an unexpected skip at {file}:{line}. {reason}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    return _judged((yield), item.config.option)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector):
    return _judged((yield), collector.config.option)
