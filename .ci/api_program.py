"""Turns the rustdoc JSON of a release into a Rust program that uses all of its public API.

The program has one line per use. It imports every path, calls every function with the released
signature, reads every field, constructs every struct and variant that users could construct, matches
every exhaustive enum, implements every trait, and requires every trait implementation, including Send,
Sync and Unpin. It compiles against a later version only if that version keeps all of these.

It does not check behaviour, the values of constants, UnwindSafe, or the auto traits of opaque types. It leaves
out a signature that mentions a private or `#[doc(hidden)]` type, because such a type has no stable path.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

Json = dict[str, Any]

# Traits that stable Rust cannot name, or that are not promised.
UNCHECKED_TRAITS = {
    "Freeze",
    "RefUnwindSafe",
    "StructuralPartialEq",
    "TrivialClone",
    "UnsafeUnpin",
    "UnwindSafe",
}

# rustdoc names a foreign item by the module that defines it, which may be private.
PUBLIC_PATHS = [
    (r"^(core|alloc)::", "std::"),
    (
        r"^std::(collections|io|iter|net|ops|process|time|hash|str|num|future|task|thread)::.*::",
        r"std::\1::",
    ),
    (r"^serde_core::", "serde::"),
    (r"^(bytes|redb|serde_json|stateright|tokio::net)::.*::", r"\1::"),
    (r"^tokio::time::instant::", "tokio::time::"),
    (r"^clap_builder::.*::", "clap::"),
    (r"^clap_complete::.*::", "clap_complete::"),
]

# Stands for a type without a documented path. The uses that contain it are left out.
UNNAMEABLE = "Unnameable__"


@dataclass(frozen=True)
class Syntax:
    """Renders rustdoc's types and generics as Rust source."""

    crate: Json
    public: dict[tuple[str, ...], str]
    ours: set[str]
    # Replacements for `Self` and for its associated types.
    names: dict[str, str] = field(default_factory=dict)
    # The lifetime that an elided one stands for.
    elided: str = "'_"

    def name(self, item_id: int) -> str:
        if str(item_id) not in self.crate["paths"]:
            return UNNAMEABLE
        parts = self.crate["paths"][str(item_id)]["path"]
        if tuple(parts) in self.public:
            return self.public[tuple(parts)]
        if parts[0] in self.ours:
            return UNNAMEABLE
        path = "::".join(parts)
        for pattern, replacement in PUBLIC_PATHS:
            path = re.sub(pattern, replacement, path)
        return path

    def path(self, path: Json, more: tuple[str, ...] = ()) -> str:
        return self.name(path["id"]) + self.arguments(path["args"], more)

    def arguments(self, args: Json | None, more: tuple[str, ...] = ()) -> str:
        if args and "parenthesized" in args:
            call, inner = args["parenthesized"], replace(self, elided="'_")
            return f"({', '.join(map(inner.type, call['inputs']))}){inner.result(call)}"
        angled = args["angle_bracketed"] if args else {"args": [], "constraints": []}
        parts = [
            *map(self.argument, angled["args"]),
            *map(self.constraint, angled["constraints"]),
            *more,
        ]
        return f"<{', '.join(parts)}>" if parts else ""

    def argument(self, argument: Json) -> str:
        if "lifetime" in argument:
            return self.lifetime(argument["lifetime"])
        return (
            self.type(argument["type"])
            if "type" in argument
            else argument["const"]["expr"]
        )

    def constraint(self, constraint: Json) -> str:
        name, binding = constraint["name"], constraint["binding"]
        if "equality" in binding:
            return f"{name} = {self.type(binding['equality']['type'])}"
        return f"{name}: {self.bounds(binding['constraint'])}"

    def lifetime(self, lifetime: str | None) -> str:
        return self.elided if lifetime in (None, "'_") else str(lifetime)

    def result(self, signature: Json) -> str:
        return f" -> {self.type(signature['output'])}" if signature["output"] else ""

    def type(self, of: Json) -> str:
        ((kind, it),) = of.items()
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic":
                return self.names.get(it, str(it))
            case "primitive":
                return "!" if it == "never" else str(it)
            case "tuple":
                return "(" + "".join(f"{self.type(part)}, " for part in it) + ")"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                mutable = "mut " if it["is_mutable"] else ""
                return (
                    f"&{self.lifetime(it['lifetime'])} {mutable}{self.type(it['type'])}"
                )
            case "impl_trait":
                return f"(impl {self.bounds(it)})"
            case "dyn_trait":
                traits = [
                    self.binder(one) + self.path(one["trait"]) for one in it["traits"]
                ]
                lifetimes = [self.lifetime(it["lifetime"])] if it["lifetime"] else []
                return f"(dyn {' + '.join(traits + lifetimes)})"
            case "function_pointer":
                inner = replace(self, elided="'_")
                inputs = ", ".join(inner.type(one) for _, one in it["sig"]["inputs"])
                return f"({self.binder(it)}fn({inputs}){inner.result(it['sig'])})"
            case "qualified_path":
                return self.associated_type(it)
        raise ValueError(f"unknown kind of type: {kind}")

    def associated_type(self, it: Json) -> str:
        owner, name = it["self_type"], it["name"] + self.arguments(it["args"])
        if owner == {"generic": "Self"} and f"Self::{name}" in self.names:
            return self.names[f"Self::{name}"]
        if "generic" in owner and not it["trait"]["path"]:
            shorthand = self.type(owner)
            if shorthand.isidentifier():
                return f"{shorthand}::{name}"
        return f"<{self.type(owner)} as {self.path(it['trait'])}>::{name}"

    def binder(self, it: Json) -> str:
        names = [one["name"] for one in it["generic_params"]]
        return f"for<{', '.join(names)}> " if names else ""

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(map(self.bound, bounds))

    def bound(self, bound: Json) -> str:
        if "outlives" in bound:
            return self.lifetime(bound["outlives"])
        if "use" in bound:
            captured = (name for one in bound["use"] for name in one.values())
            return f"use<{', '.join(self.lifetime(it) for it in captured)}>"
        it = bound["trait_bound"]
        maybe = "?" if it["modifier"] == "maybe" else ""
        return self.binder(it) + maybe + self.path(it["trait"])

    def generics(self, *declared: Json) -> Generics:
        """Merges the parameters and where clauses of nested items."""
        merged = Generics()
        for parameter in (it for one in declared for it in one["params"]):
            name, ((kind, it),) = parameter["name"], parameter["kind"].items()
            if kind == "lifetime":
                merged.lifetimes.append(name)
                merged.clauses += [f"{name}: {other}" for other in it["outlives"]]
            elif kind == "const":
                merged.parameters[name] = f"const {name}: {self.type(it['type'])}"
            elif not it["is_synthetic"]:
                merged.parameters[name] = f"{name}: {self.bounds(it['bounds'])}"
        for clause in (it for one in declared for it in one["where_predicates"]):
            if it := clause.get("bound_predicate"):
                subject = self.binder(it) + self.type(it["type"])
                merged.clauses.append(f"{subject}: {self.bounds(it['bounds'])}")
            else:
                it = clause["lifetime_predicate"]
                merged.clauses.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
        return merged


@dataclass
class Generics:
    lifetimes: list[str] = field(default_factory=list)
    # The declaration of each type or const parameter, by name.
    parameters: dict[str, str] = field(default_factory=dict)
    clauses: list[str] = field(default_factory=list)

    def __add__(self, other: Generics) -> Generics:
        parameters = self.parameters | other.parameters
        return Generics(
            self.lifetimes + other.lifetimes, parameters, self.clauses + other.clauses
        )

    def declared(self) -> str:
        return f"<{', '.join([*self.lifetimes, *self.parameters.values()])}>"

    def applied(self) -> str:
        return f"<{', '.join([*self.lifetimes, *self.parameters])}>"

    def where(self) -> str:
        return f" where {', '.join(self.clauses)}" if self.clauses else ""

    def function(self, signature: str, body: str, name: str = "f") -> str:
        return f"fn {name}{self.declared()}{signature}{self.where()} {{ {body} }}"

    def require(self, subject: str, bounds: str) -> str:
        """Two functions that compile only if `subject: bounds` follows from these generics."""
        # The parameter brings the lifetime bounds that the type implies.
        clause, signature = f"{subject}: {bounds}", f"(it: &{subject})"
        # A lifetime can be passed explicitly only if a where clause mentions it.
        stricter = self + Generics(
            clauses=[clause, *(f"{it}: {it}" for it in self.lifetimes)]
        )
        return stricter.function(signature, "", "g") + self.function(
            signature, f"g::{self.applied()}(it)"
        )


def kind_of(item: Json) -> tuple[str, Json]:
    ((kind, inner),) = item["inner"].items()
    return kind, inner


def is_exhaustive(item: Json) -> bool:
    return "non_exhaustive" not in item["attrs"]


class Uses:
    """The uses of one crate's items."""

    def __init__(self, syntax: Syntax) -> None:
        self.syntax = syntax

    def item(self, item_id: int) -> Json:
        item: Json = self.syntax.crate["index"][str(item_id)]
        return item

    def of(self, item: Json, path: str) -> Iterator[str]:
        kind, inner = kind_of(item)
        syntax = self.syntax
        if kind == "function":
            yield self.call(syntax, Generics(), path, inner)
        elif kind == "constant":
            yield f"const C: {syntax.type(inner['type'])} = {path};"
        elif kind == "static":
            yield f"fn f() {{ let _: *const {syntax.type(inner['type'])} = &raw const {path}; }}"
        elif kind == "type_alias":
            generics = syntax.generics(inner["generics"])
            signature = f"(it: *const {path}{generics.applied()}) -> *const {syntax.type(inner['type'])}"
            yield generics.function(signature, "it")
        elif kind == "trait":
            yield from self.trait(path, inner)
        elif kind in ("struct", "enum"):
            generics = syntax.generics(inner["generics"])
            uses = Uses(replace(syntax, names={"Self": path + generics.applied()}))
            yield from (uses.struct if kind == "struct" else uses.enum)(
                item, path, generics
            )
            for block in map(self.item, inner["impls"]):
                yield from self.implementation(block["inner"]["impl"], generics)
        # The import shows that a module or a macro exists. Only the examples call macros.
        elif kind not in ("module", "macro"):
            raise ValueError(f"{path}: unknown kind of item: {kind}")

    def call(self, syntax: Syntax, outer: Generics, path: str, function: Json) -> str:
        """A function with the released signature that forwards to today's."""
        own, signature = syntax.generics(function["generics"]), function["sig"]
        inputs = [syntax.type(it) for _, it in signature["inputs"]]
        if (
            inputs
            and signature["inputs"][0][0] == "self"
            and inputs[0].startswith("&'_")
        ):
            inputs[0] = inputs[0].replace("'_", "'this", 1)
            syntax, outer = replace(syntax, elided="'this"), outer + Generics(["'this"])
        names = [f"a{number}" for number in range(len(inputs))]
        body = f"{path}::<{', '.join(own.parameters)}>({', '.join(names)})"
        qualifiers = [
            it for it in ("const", "async", "unsafe") if function["header"][f"is_{it}"]
        ]
        parameters = ", ".join(f"{name}: {it}" for name, it in zip(names, inputs))
        body += ".await" if "async" in qualifiers else ""
        forward = (outer + own).function(
            f"({parameters}){syntax.result(signature)}", body
        )
        return " ".join([*qualifiers, forward])

    def fields(self, shape: Json | str) -> tuple[dict[str, str], bool]:
        """The public fields with their types, and whether there are no others."""
        if isinstance(shape, str):
            return {}, True
        ((kind, it),) = shape.items()
        ids = it if kind == "tuple" else it["fields"]
        items = [self.item(one) for one in ids if one is not None]
        fields = {
            one["name"]: self.syntax.type(one["inner"]["struct_field"]) for one in items
        }
        return fields, None not in ids if kind == "tuple" else not it[
            "has_stripped_fields"
        ]

    def construct(self, path: str, shape: Json | str, generics: Generics) -> str:
        fields, _ = self.fields(shape)
        parameters = ", ".join(f"a{name}: {it}" for name, it in fields.items())
        if isinstance(shape, str):
            body = path
        elif "tuple" in shape:
            body = f"{path}({', '.join(f'a{name}' for name in fields)})"
        else:
            body = f"{path} {{ {', '.join(f'r#{name}: a{name}' for name in fields)} }}"
        return generics.function(f"({parameters}) -> {self.syntax.names['Self']}", body)

    def struct(self, item: Json, path: str, generics: Generics) -> Iterator[str]:
        shape = item["inner"]["struct"]["kind"]
        fields, are_all = self.fields(shape)
        if are_all and is_exhaustive(item):
            yield self.construct(path, shape, generics)
            return
        for name, it in fields.items():
            body = f"let _: *const {it} = &raw const it.{name};"
            yield generics.function(f"(it: {self.syntax.names['Self']})", body)

    def enum(self, item: Json, path: str, generics: Generics) -> Iterator[str]:
        variants = list(map(self.item, item["inner"]["enum"]["variants"]))
        signature = f"(it: {self.syntax.names['Self']})"
        for variant in variants:
            name, shape = (
                f"{path}::{variant['name']}",
                variant["inner"]["variant"]["kind"],
            )
            if is_exhaustive(variant):
                yield self.construct(name, shape, generics)
                continue
            for member, it in self.fields(shape)[0].items():
                body = (
                    f"if let {name} {{ {member}: a, .. }} = it {{ let _: {it} = a; }}"
                )
                yield generics.function(signature, body)
        if is_exhaustive(item):
            arms = "".join(f"{path}::{it['name']} {{ .. }} => {{}} " for it in variants)
            yield generics.function(signature, f"match it {{ {arms}}}")

    def implementation(self, block: Json, of_type: Generics) -> Iterator[str]:
        trait = block["trait"]
        if block["blanket_impl"] or block["is_negative"]:
            return
        if trait and trait["path"].split("::")[-1] in UNCHECKED_TRAITS:
            return
        named = replace(self.syntax, elided="'elided")
        owner = named.type(block["for"])
        if UNNAMEABLE in owner:
            # No program can rely on what a private type implements.
            return
        syntax = replace(self.syntax, names={"Self": owner})
        generics = syntax.generics(block["generics"])
        members = [(it["name"], *kind_of(it)) for it in map(self.item, block["items"])]
        if block["is_synthetic"]:
            # rustdoc leaves out the type's own bounds, and some that an auto trait needs.
            types_only = [
                name
                for name, it in of_type.parameters.items()
                if not it.startswith("const ")
            ]
            generics += Generics([], of_type.parameters, of_type.clauses)
            generics.clauses += [f"{name}: Send + Sync + Unpin" for name in types_only]
        if trait:
            types = [(name, it) for name, kind, it in members if kind == "assoc_type"]
            named = replace(syntax, elided="'elided")
            equal = (
                f"{name} = {named.type(it['type'])}"
                for name, it in types
                if not it["generics"]["params"]
            )
            bound = named.path(trait, tuple(equal))
            generics += Generics(["'elided"] * ("'elided" in owner + bound))
            yield generics.require(owner, bound)
            return
        generics += Generics(["'elided"] * ("'elided" in owner))
        yield from self.members(syntax, generics, f"<{owner}>", members)

    def members(
        self,
        syntax: Syntax,
        generics: Generics,
        owner: str,
        members: list[tuple[str, str, Json]],
    ) -> Iterator[str]:
        for name, kind, it in members:
            if kind == "function":
                yield self.call(syntax, generics, f"{owner}::r#{name}", it)
            elif kind == "assoc_const":
                result = replace(syntax, elided="'static").type(it["type"])
                yield "const " + generics.function(
                    f"() -> {result}", f"{owner}::{name}"
                )
            elif it["bounds"] and not it["generics"]["params"]:
                yield generics.require(f"{owner}::{name}", syntax.bounds(it["bounds"]))

    def trait(self, path: str, trait: Json) -> Iterator[str]:
        members = [(it["name"], *kind_of(it)) for it in map(self.item, trait["items"])]
        syntax = replace(self.syntax, names={"Self": "This"})
        generics = syntax.generics(trait["generics"])
        applied = path + generics.applied()
        generics += Generics(parameters={"This": f"This: {applied}"})
        yield from self.members(syntax, generics, f"<This as {applied}>", members)
        if trait["bounds"]:
            yield generics.require("This", syntax.bounds(trait["bounds"]))
        types = [name for name, kind, _ in members if kind == "assoc_type"]
        if trait["is_dyn_compatible"] and not types:
            yield generics.function(f"(_: &dyn {applied})", "")
        blocks = [self.item(it)["inner"]["impl"] for it in trait["implementations"]]
        for block in blocks:
            yield from self.implementation(block, Generics())
        # Users cannot implement a trait that has a blanket implementation.
        if not any("generic" in block["for"] for block in blocks):
            yield self.implement(applied, trait, members, overrides=False)
            yield self.implement(applied, trait, members, overrides=True)

    def implement(
        self,
        applied: str,
        trait: Json,
        members: list[tuple[str, str, Json]],
        overrides: bool,
    ) -> str:
        """An implementation about which only the released bounds are known."""
        types = {name: it for name, kind, it in members if kind == "assoc_type"}
        local = f"Local<(This, {''.join(f'Any{name}, ' for name in types)})>"
        names = {"Self": local} | {f"Self::{name}": f"Any{name}" for name in types}
        syntax = replace(self.syntax, names=names)
        generics = syntax.generics(trait["generics"])
        generics.parameters["This"] = "This"
        generics.clauses.append(f"{local}: {syntax.bounds(trait['bounds'])}")
        body = []
        for name, kind, it in members:
            if kind == "assoc_type":
                generics.parameters[f"Any{name}"] = (
                    f"Any{name}: {syntax.bounds(it['bounds'])}"
                )
                own = syntax.generics(it["generics"])
                body.append(f"type {name}{own.declared()} = Any{name}{own.where()};")
            elif kind == "assoc_const":
                if overrides or it["value"] is None:
                    body.append(f"const {name}: {syntax.type(it['type'])} = loop {{}};")
            elif overrides or not it["has_body"]:
                inputs = it["sig"]["inputs"]
                parameters = (
                    f"{'self' if n == 'self' else '_'}: {syntax.type(t)}"
                    for n, t in inputs
                )
                result = syntax.result(it["sig"])
                signature = f"({', '.join(parameters)}){result}"
                # `!` does not coerce to an opaque type.
                is_future = result.lstrip(" ->(").startswith("impl std::future::Future")
                code = "async { loop {} }" if is_future else "loop {}"
                method = syntax.generics(it["generics"]).function(signature, code, name)
                body.append("async " * it["header"]["is_async"] + method)
        header = f"impl{generics.declared()} {applied} for {local}{generics.where()}"
        return f"struct Local<T>(T); {header} {{ {' '.join(body)} }}"


class Api:
    """The library crates of a release."""

    def __init__(self, crates: list[Json]) -> None:
        self.crates = crates

    def docs(self) -> Iterator[str]:
        for crate in self.crates:
            yield from (
                it["docs"]
                for it in crate["index"].values()
                if it["docs"] and it["crate_id"] == 0
            )

    def exported(
        self, crate: Json, module: Json, prefix: str
    ) -> Iterator[tuple[str, Json | None]]:
        """Every public path below a module, with its item unless another crate defines that."""
        for entry in (
            crate["index"][str(it)] for it in module["inner"]["module"]["items"]
        ):
            item, name = entry, entry["name"]
            if use := entry["inner"].get("use"):
                item, name = crate["index"].get(str(use["id"])), use["name"]
                if use["is_glob"]:
                    yield from self.exported(crate, item, prefix)
                    continue
            yield f"{prefix}::{name}", item
            if item and "module" in item["inner"]:
                yield from self.exported(crate, item, f"{prefix}::{name}")

    def program(self) -> Iterator[str]:
        roots = [(crate, crate["index"][str(crate["root"])]) for crate in self.crates]
        exports = [
            (crate, list(self.exported(crate, root, root["name"])))
            for crate, root in roots
        ]
        public = {
            tuple(crate["paths"][str(item["id"])]["path"]): path
            for crate, paths in exports
            for path, item in paths
            if item
        }
        ours = {root["name"] for _, root in roots}
        lines: list[str] = []
        for crate, paths in exports:
            uses = Uses(Syntax(crate, public, ours))
            for path, item in paths:
                lines.append(f"use {path};")
                lines += uses.of(item, path) if item else []
        return (f"const _: () = {{ {line} }};" for line in dict.fromkeys(lines) if UNNAMEABLE not in line)
