"""MkDocs hooks that let the site show the manual's Markdown as GitHub does."""

import logging
import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File

ROOT = Path(__file__).resolve().parents[2]
CHANGELOG = "CHANGELOG.md"

LINK = re.compile(r"(?<=\]\()(\.\./[^)#\s]*)")
LIST_ITEM = re.compile(r" *(?:[-*]|\d+\.) ")
FENCE = re.compile(r" *```")
CELL = re.compile(r"<td.*?</td>")
NAME_SEPARATOR = re.compile(r"(?<=[A-Za-z])[._](?=[A-Za-z])(?![^<]*>)")  # outside of tags

# A warning of this logger fails a strict build.
log = logging.getLogger("mkdocs.hooks")


def on_files(files, config):
    """Adds the changelog, which is outside docs/, as a page, and the style sheet."""
    text = (ROOT / CHANGELOG).read_text(encoding="utf-8").replace("](docs/", "](")
    files.append(File.generated(config, CHANGELOG, content=text))
    files.append(File.generated(config, "site.css", abs_src_path=str(Path(__file__).with_name("site.css"))))
    return files


def on_page_markdown(markdown, page, config, files):
    if page.file.src_uri.startswith("internals/"):
        page.meta["search"] = {"boost": 0.3}  # Users' pages come first in search results.
    if page.file.src_uri == "README.md":
        page.meta["hide"] = ["toc"]  # The index's headings are those of the navigation.

    lines = []
    for line, is_code in reindent_lists(markdown.splitlines()):
        if not is_code:
            line = LINK.sub(lambda link: resolve(link[1], page.file.src_uri, config), line)
            line = unescape_pipes(line)
        lines.append(line)
    return "\n".join(lines)


def on_post_page(html, page, config):
    """Lets long names in tables wrap at their dots and underscores. The search index has already read them whole."""
    return CELL.sub(lambda cell: NAME_SEPARATOR.sub(r"\g<0><wbr>", cell[0]), html)


def resolve(link, page, config):
    """Returns the site's target for a relative link. Files outside docs/ are shown by the repository."""
    path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), link))
    if path.startswith("docs/"):
        return link
    if path == CHANGELOG:
        return link.removeprefix("../")

    if not (ROOT / path).exists():
        log.warning("%s links to %s, which does not exist", page, link)
    return config.extra["source_url"] + path


def unescape_pipes(line):
    """GitHub needs a backslash before a pipe in a table's code spans, and Python-Markdown would print it."""
    if not line.startswith("|"):
        return line
    return re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), line)


def reindent_lists(lines):
    """Yields each line, and whether it is in a code block.

    GitHub aligns a list item's content with the text after its marker. Python-Markdown needs four spaces for each level,
    and a blank line between an item's last block and the next item.
    """
    columns = []  # where the content of each open list item begins
    in_code = False
    has_blocks = False  # whether the current item has a blank line

    for line in lines:
        if not line.strip():
            has_blocks = bool(columns)
            yield line, in_code
            continue

        indent = len(line) - len(line.lstrip(" "))
        while not in_code and columns and indent < columns[-1]:
            columns.pop()
        shifted = "    " * len(columns) + line[columns[-1] :] if columns else line

        item = LIST_ITEM.match(line)
        if FENCE.match(line):
            in_code = not in_code
        elif item and not in_code:
            if has_blocks:
                yield "", False
            has_blocks = False
            columns.append(item.end())
        yield shifted, in_code
