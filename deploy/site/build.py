"""Builds the manual as a site in site/, with Zensical.

The manual is written for GitHub, whose Markdown differs from Zensical's. So Zensical gets an adapted copy of docs/.
"""

import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CONFIG = ROOT / "mkdocs.yml"
CHANGELOG = "CHANGELOG.md"
SOURCE_URL = "https://github.com/chronik-go/chronik/blob/main/"

NAVIGATION_ENTRY = re.compile(r"^ +- .*: (\S+\.md)$", re.MULTILINE)
LINK = re.compile(r"(?<=\]\()([^)#\s:]+)(?=[)#])")  # the path of a link without a scheme
LIST_ITEM = re.compile(r" *(?:[-*]|\d+\.) ")
FENCE = re.compile(r" *```")
CELL = re.compile(r"<td.*?</td>")
NAME_SEPARATOR = re.compile(r"(?<=[A-Za-z])[._](?=[A-Za-z])(?![^<]*>)")  # outside of tags


def main():
    with tempfile.TemporaryDirectory() as name:
        project = Path(name)
        shutil.copy(CONFIG, project)
        copy_manual(project / "docs")
        build = subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=project)
        if build.returncode != 0:
            sys.exit(build.returncode)

        for page in (project / "site").rglob("*.html"):
            page.write_text(wrap_names(page.read_text()))
        shutil.rmtree(ROOT / "site", ignore_errors=True)
        shutil.copytree(project / "site", ROOT / "site")


def copy_manual(docs):
    """Writes the adapted pages to docs, with the style sheet and the changelog, which are outside the manual's folder."""
    shutil.copytree(ROOT / "docs", docs)
    shutil.copy(HERE / "site.css", docs)
    (docs / CHANGELOG).write_text((ROOT / CHANGELOG).read_text().replace("](docs/", "]("))

    pages = {page.relative_to(docs).as_posix() for page in docs.rglob("*.md")}
    check_navigation(pages)
    for page in pages:
        (docs / page).write_text(adapt((docs / page).read_text(), page))


def check_navigation(pages):
    """Exits unless the navigation lists exactly these pages. Zensical does not check that."""
    listed = set(NAVIGATION_ENTRY.findall(CONFIG.read_text()))
    if omitted := pages - listed:
        sys.exit(f"The navigation in {CONFIG.name} lacks {', '.join(sorted(omitted))}")
    if missing := listed - pages:
        sys.exit(f"The navigation in {CONFIG.name} lists {', '.join(sorted(missing))}, which docs/ lacks")


def adapt(markdown, page):
    lines = []
    if page == "README.md":
        lines += ["---", "hide: [toc]", "---"]  # The index's headings are those of the navigation.

    for line, is_code in reindent_lists(markdown.splitlines()):
        if not is_code:
            line = LINK.sub(lambda link: resolve(link[1], page), line)
            line = unescape_pipes(line)
        lines.append(line)
    return "\n".join(lines)


def wrap_names(html):
    """Lets long names in tables wrap at their dots and underscores. The search index has already read them whole."""
    return CELL.sub(lambda cell: NAME_SEPARATOR.sub(r"\g<0><wbr>", cell[0]), html)


def resolve(link, page):
    """Returns the site's target for a link, or exits if it is broken. Files outside docs/ are shown by the repository."""
    path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), link))
    if link.startswith("/") or not (ROOT / path).exists():
        sys.exit(f"{page} links to {link}, which does not exist")

    if path.startswith("docs/"):
        return link
    if path == CHANGELOG:
        return link.removeprefix("../")
    return SOURCE_URL + path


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


if __name__ == "__main__":
    main()
