"""The pages with which a node or a gateway explains itself: `/`, and the interactive reference at `/docs`.

They load nothing from another host. Their links are relative, so they work behind a proxy too.
"""

import re
from base64 import b64encode
from collections.abc import Mapping
from hashlib import sha256
from html import escape
from importlib.resources import files
from importlib.resources.abc import Traversable

from fastapi import APIRouter, HTTPException, Request, Response
from fastapi.openapi.docs import get_swagger_ui_html
from fastapi.responses import FileResponse, HTMLResponse, JSONResponse, PlainTextResponse

_SCRIPT, _STYLE, _ICON = _ASSETS = ("swagger-ui-bundle.js", "swagger-ui.css", "favicon-32x32.png")
_POLICY = "default-src 'self'; img-src 'self' data: blob:; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'"
_HOME = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title><link rel="icon" href="data:,">
<style>:root {{ color-scheme: light dark }} body {{ font: 1rem/1.6 system-ui; max-width: 42rem; margin: 2rem auto; padding: 0 1rem }}</style>
<h1>{title}</h1><p>{about}</p><ul>{links}</ul></html>"""
_GUIDE = '<p style="font: 1rem system-ui; margin: 1rem 20px"><a href="{path}">/{path}</a>: {text}</p>'


def api_pages(title: str, about: str, links: Mapping[str, str], guide: Traversable | None = None) -> APIRouter:
    """`links` says what is at each path, which has no leading slash.

    `guide` is a page of the manual. It is served as text under `/docs`, which links to it with its words in `links`.
    """
    routes = APIRouter(include_in_schema=False)

    @routes.get("/")
    async def home(request: Request) -> Response:
        headers = {"Vary": "Accept", "Content-Security-Policy": _POLICY}
        if "text/html" not in request.headers.get("accept", ""):
            described = {f"/{path}": text for path, text in links.items()}
            return JSONResponse({"name": title, "about": about, "links": described}, headers=headers)
        items = "".join(f'<li><a href="{path}">/{path}</a>: {escape(text)}' for path, text in links.items())
        return HTMLResponse(_HOME.format(title=escape(title), about=escape(about), links=items), headers=headers)

    @routes.get("/docs")
    async def reference() -> Response:
        page = get_swagger_ui_html(
            openapi_url="openapi.json",
            title=title,
            swagger_js_url=f"docs/{_SCRIPT}",
            swagger_css_url=f"docs/{_STYLE}",
            swagger_favicon_url=f"docs/{_ICON}",
            swagger_ui_parameters={"validatorUrl": None, "tryItOutEnabled": True, "defaultModelsExpandDepth": 0},
        )
        inline = re.findall(rb"<script>(.*?)</script>", bytes(page.body), re.DOTALL)
        digests = " ".join(f"'sha256-{b64encode(sha256(script).digest()).decode()}'" for script in inline)
        html = bytes(page.body).decode()
        if guide is not None:
            path = f"docs/{guide.name}"
            html = html.replace("<body>", "<body>" + _GUIDE.format(path=path, text=escape(links[path])))
        return HTMLResponse(html, headers={"Content-Security-Policy": f"{_POLICY}; script-src 'self' {digests}"})

    @routes.get("/docs/{name}")
    async def asset(name: str) -> Response:
        if guide is not None and name == guide.name:
            return PlainTextResponse(guide.read_bytes())
        if name not in _ASSETS:
            raise HTTPException(404)
        return FileResponse(str(files("fastapi_swagger.resources") / name), headers={"Cache-Control": "max-age=3600"})

    return routes
