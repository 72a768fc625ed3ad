"""Updates the generated text in the configuration reference from the output of `oncegate schema`.

Under the heading of a setting, the line with the type and default and the first sentence are generated. Text that
differs only in links and line breaks is up to date.
"""

import json
import re
import sys
import textwrap

from tests.deploy.documents import read_text, repo_path, run_command

# Each page, with the path to which its setting names are relative.
PAGES = {
    "deploy/docs/reference/configuration.md": "",
    "deploy/docs/reference/routes.md": "routes[].",
    "deploy/docs/reference/policy.md": "routes[].idempotency.",
}
ENTRY = re.compile(r"^### `(.+)`\n\n(?:(\*\*Type:\*\*.*\n(?:.+\n)*)\n)?((?:[^#\n].*\n)*)", re.M)
FIRST_SENTENCE = re.compile(r".*?\.(?=\s+[A-Z`\"\[]|\s*\Z)|", re.S)


def load_schema():
    result = run_command("schema")
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def walk_settings(schema, path=""):
    """Yields (path, schema) for every setting below `schema`. A path looks like "upstreams.NAME.health.path"."""
    alternatives = schema.get("anyOf", [])
    # A list that is an alternative to a single mapping repeats the settings of that mapping.
    for form in [form for form in alternatives if "properties" in form] or alternatives:
        yield from walk_settings(form, path)
    for key, setting in schema.get("properties", {}).items():
        child = f"{path}.{key}" if path else key
        yield child, setting
        yield from walk_settings(setting, child)
    if "items" in schema:
        yield from walk_settings(schema["items"], f"{path}[]")
    if schema.get("additionalProperties"):
        yield from walk_settings(schema["additionalProperties"], f"{path}.NAME")


def plain(markdown):
    return " ".join(re.sub(r"\[([^][]+)\]\([^)]+\)", r"\1", markdown).split())


def wrap(paragraph):
    return textwrap.fill(" ".join(paragraph.split()), 120, break_long_words=False, break_on_hyphens=False) + "\n"


def update_page(text, prefix, settings):
    """Returns the page with current generated text. Raises KeyError for a heading that is not in `settings`."""
    def update_entry(match):
        name, type_line, paragraph = match.groups(default="")
        new_type_line, summary = settings[prefix + name]["markdownDescription"].split("\n\n")
        if plain(type_line) != new_type_line:
            type_line = wrap(new_type_line)
        sentence = FIRST_SENTENCE.match(paragraph).group()
        if plain(sentence) != summary:
            paragraph = wrap(f"{summary} {paragraph[len(sentence):]}") + ("" if paragraph else "\n")
        return f"### `{name}`\n\n{type_line}\n{paragraph}"

    return ENTRY.sub(update_entry, text)


def missing_headings(settings):
    """Returns the settings that have neither a heading nor a nested setting with a heading."""
    headings = [prefix + entry[0] for page, prefix in PAGES.items() for entry in ENTRY.findall(read_text(page))]
    # Named policies repeat the settings of `idempotency`, and errors.md describes the error templates.
    return [path for path in settings if not path.startswith(("policies", "routes[].idempotency.errors."))
            and not any(heading == path or heading.startswith((f"{path}.", f"{path}[")) for heading in headings)]


def main():
    settings = dict(walk_settings(load_schema()))
    for page, prefix in PAGES.items():
        text = update_page(read_text(page), prefix, settings)
        with open(repo_path(page), "w", encoding="utf-8") as file:
            file.write(text)
    if missing := missing_headings(settings):
        sys.exit(f"Add a heading for each of these settings and run this script again: {', '.join(missing)}")


if __name__ == "__main__":
    main()
