"""Lists every name without a leading underscore that a source tree defines, and checks that such names still work.

A listing maps a module to its definitions, and a definition (``name`` or ``Class.member``) to the keywords that it
accepts. A class accepts the parameters of its ``__init__``, or its fields. Run as a script, this prints the entries
of the given listings (``NAME.definitions.xz``) that the current code does not support.
"""

import ast
import dis
import inspect
import json
import lzma
import sys
from functools import cache
from importlib import import_module
from pathlib import Path


def definitions(source):
    """Map each public definition in the module ``source`` to the names of its parameters."""
    found = {}
    for name, node in _bindings(ast.parse(source)):
        found[name] = _parameters(node)
        if isinstance(node, ast.ClassDef):
            for each in ast.walk(node):
                is_assigned = isinstance(each, ast.Attribute) and isinstance(each.ctx, ast.Store)
                if is_assigned and ast.unparse(each.value) == "self":
                    found[f"{name}.{each.attr}"] = []
            found |= {f"{name}.{member}": _parameters(each) for member, each in _bindings(node)}
    return {name: keywords for name, keywords in found.items() if "._" not in f".{name}"}


def _bindings(scope):
    for node in scope.body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.name, node
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            yield from ((each.id, node) for each in getattr(target, "elts", [target]) if isinstance(each, ast.Name))


def _parameters(node):
    names = []
    if isinstance(node, ast.ClassDef):
        members = dict(_bindings(node))
        if "__init__" in members:
            return _parameters(members["__init__"])
        if (node.bases or node.decorator_list) and not any("Protocol" in ast.unparse(base) for base in node.bases):
            fields = {name: each for name, each in members.items() if isinstance(each, ast.AnnAssign)}
            names = [name for name, each in fields.items() if "ClassVar" not in ast.unparse(each.annotation)]
    elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        names = [each.arg for each in node.args.args + node.args.kwonlyargs]
    return [name for name in names if name not in ("self", "cls") and not name.startswith("_")]


def missing(module, listing):
    """Yield each ``name`` and ``name(keyword)`` of ``listing`` that the current ``module`` does not support."""
    imported = import_module(module)
    for path, keywords in listing.items():
        name, _, member = path.partition(".")
        if not hasattr(imported, name):
            if not member:
                yield path
            continue
        value = getattr(imported, name)
        if member and not hasattr(value, member):
            if member not in instance_attributes(inspect.unwrap(value)):
                yield path
            continue
        value = getattr(value, member) if member else value
        yield from (f"{path}({keyword})" for keyword in keywords if not _accepts(value, keyword))


@cache
def instance_attributes(cls):
    """The attributes that the class and its bases declare, or assign in a method."""
    found = set()
    for base in getattr(cls, "__mro__", ()):
        found |= set(inspect.get_annotations(base))
        methods = map(inspect.unwrap, filter(inspect.isfunction, vars(base).values()))
        for method in filter(inspect.isfunction, methods):  # an alias may wrap a compiled method, which has no bytecode
            found |= {op.argval for op in dis.get_instructions(method) if op.opname == "STORE_ATTR"}
    return found


_signature = cache(inspect.signature)


def _accepts(target, keyword):
    constructors = (target.__init__, target.__new__) if inspect.isclass(target) else ()
    function = next(filter(inspect.isfunction, constructors), target)
    keyword = getattr(function, "former_keywords", {}).get(keyword, keyword)
    if not keyword or keyword in getattr(target, "__struct_fields__", ()):
        return True
    try:
        _signature(function).bind_partial(**{keyword: None})
    except (TypeError, ValueError):
        return False
    return True


def save(listing, file):
    file.write_bytes(lzma.compress(json.dumps(listing).encode()))


if __name__ == "__main__":
    import_module("consensus_bench")  # installs the aliases
    for file in map(Path, sys.argv[1:]):
        for module, listing in json.loads(lzma.decompress(file.read_bytes())).items():
            for entry in missing(module, listing):
                print(file.name.removesuffix(".definitions.xz"), module.removeprefix("consensus_bench."), entry)
