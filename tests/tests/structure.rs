//! Checks the structure of the workspace, above all that no crate has an import cycle between sibling modules.
//!
//! A file depends on another if its non-test code names an item defined there, in a `use` item or a path.
//! Re-exports are followed to the defining file. `mod` declarations, re-exports themselves and method calls
//! are not dependencies, and glob re-exports are not followed. A module includes its submodules, so two
//! directories that import each other form a cycle even if they do so through different files.
//!
//! A module and its own submodules may import each other. A parent often defines a type or trait that its
//! children help to implement. Rust lets children see the parent's private fields, so moving the type
//! elsewhere would only widen their visibility.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Item, UseTree, Visibility};

/// The segments of a Rust path. The crate root is the empty path.
type ItemPath = Vec<String>;

#[derive(Default)]
struct Module {
    file: PathBuf,
    /// Maps each name that a `use` item imports to the path that the name refers to.
    imports: BTreeMap<String, ItemPath>,
    references: Vec<ItemPath>,
}

impl Module {
    fn add_use(&mut self, mut path: ItemPath, tree: &UseTree, is_reexport: bool) {
        let (item, name) = match tree {
            UseTree::Path(tree) => {
                path.push(tree.ident.to_string());
                return self.add_use(path, &tree.tree, is_reexport);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.add_use(path.clone(), tree, is_reexport));
            }
            UseTree::Name(tree) => (tree.ident.to_string(), None),
            UseTree::Rename(tree) => (tree.ident.to_string(), Some(tree.rename.to_string())),
            UseTree::Glob(_) => ("*".to_owned(), None),
        };
        if item != "self" {
            path.push(item);
        }
        self.imports.insert(name.unwrap_or_else(|| path[path.len() - 1].clone()), path.clone());
        if !is_reexport {
            self.references.push(path);
        }
    }

    /// Records the paths in `tokens`. Unlike a syntax tree, tokens include the arguments of macros.
    /// `prefix` is the path before the braces of a `use` item inside a function.
    fn add_paths(&mut self, prefix: &[String], tokens: TokenStream) {
        let (mut path, mut colons) = (Vec::new(), 0);
        for token in tokens {
            if matches!(&token, TokenTree::Punct(punct) if punct.as_char() == ':') {
                colons += 1;
                continue;
            }
            if std::mem::take(&mut colons) != 2 {
                path = prefix.to_vec();
            }
            match token {
                TokenTree::Group(group) => self.add_paths(&path, group.stream()),
                TokenTree::Ident(ident) => {
                    path.push(ident.to_string());
                    // A lowercase name on its own is usually a variable or a field.
                    if path.len() > 1 || path[0].starts_with(char::is_uppercase) {
                        self.references.push(path.clone());
                    }
                }
                _ => {}
            }
        }
    }
}

#[derive(Default)]
struct Crate(BTreeMap<ItemPath, Module>);

impl Crate {
    /// Loads the module at `path` and its descendants.
    fn load(&mut self, src: &Path, path: ItemPath, file: &Path, items: Vec<Item>) {
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        for item in items.into_iter().filter(|item| !is_test_only(item)) {
            match item {
                Item::Use(item) => {
                    module.add_use(Vec::new(), &item.tree, !matches!(item.vis, Visibility::Inherited));
                }
                Item::Mod(item) => {
                    let child = [&path[..], &[item.ident.to_string()]].concat();
                    if let Some((_, items)) = item.content {
                        self.load(src, child, file, items);
                    } else {
                        let stem = PathBuf::from_iter(&child);
                        let flat = stem.with_extension("rs");
                        let file = if src.join(&flat).exists() { flat } else { stem.join("mod.rs") };
                        self.load(src, child, &file, parse(&src.join(&file)));
                    }
                }
                item => module.add_paths(&[], item.into_token_stream()),
            }
        }
        self.0.insert(path, module);
    }

    /// Resolves `path` as written in the module `scope`. Returns the target module, plus the item's name if
    /// `path` refers to an item. Returns `None` for an item of another crate.
    fn resolve(&self, scope: &[String], path: &[String]) -> Option<(ItemPath, Option<String>)> {
        let mut module = scope.to_vec();
        for (index, name) in path.iter().enumerate() {
            let child = [&module[..], std::slice::from_ref(name)].concat();
            // A module and a function can share a name, as in `use foo::foo`. Treat that name as the function
            // only when it is the last segment of a longer path.
            let import = self.0[&module]
                .imports
                .get(name)
                .filter(|to| to[0] != *name || (index > 0 && index + 1 == path.len()));
            match (name.as_str(), import) {
                ("self", _) => {}
                ("crate", _) => module.clear(),
                ("super", _) => drop(module.pop()),
                _ if self.0.contains_key(&child) && (import.is_none() || index + 1 < path.len()) => {
                    module = child;
                }
                (_, Some(import)) => match self.resolve(&module, import)? {
                    (target, None) => module = target,
                    item => return Some(item),
                },
                _ => return (index > 0).then(|| (module, Some(name.clone()))),
            }
        }
        Some((module, None))
    }
}

fn parse(file: &Path) -> Vec<Item> {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {file:?}: {error}"));
    syn::parse_file(&text).unwrap_or_else(|error| panic!("cannot parse {file:?}: {error}")).items
}

fn is_test_only(item: &Item) -> bool {
    let attributes =
        item.to_token_stream().into_iter().take_while(|token| !matches!(token, TokenTree::Ident(_)));
    attributes
        .map(|token| token.to_string().replace(' ', ""))
        .any(|text| text == "[cfg(test)]" || text.starts_with("[cfg(all(test,"))
}

/// Returns one entry for each group of sibling modules that depend on each other, listing their imports.
fn crate_cycles(src: &Path, root: &str) -> Vec<String> {
    let mut modules = Crate::default();
    modules.load(src, Vec::new(), Path::new(root), parse(&src.join(root)));
    let mut edges = BTreeMap::<(ItemPath, ItemPath), BTreeSet<String>>::new();
    for (from, module) in &modules.0 {
        for path in &module.references {
            let Some((to, Some(name))) = modules.resolve(from, path) else { continue };
            // Find the two sibling modules where the paths diverge. There are none if one module contains the
            // other.
            let Some(depth) = from.iter().zip(&to).position(|(a, b)| a != b) else { continue };
            let import =
                format!("  {} -> {}: {name}\n", module.file.display(), modules.0[&to].file.display());
            edges.entry((from[..=depth].to_vec(), to[..=depth].to_vec())).or_default().insert(import);
        }
    }
    let mut cycles = BTreeMap::<_, String>::new();
    for ((from, to), imports) in &edges {
        let (mut reachable, mut pending) = (BTreeSet::new(), vec![to]);
        while let Some(module) = pending.pop() {
            if reachable.insert(module) {
                pending.extend(edges.keys().filter(|edge| edge.0 == *module).map(|edge| &edge.1));
            }
        }
        // All members of a cycle reach the same modules, so the set of reachable modules identifies the
        // cycle.
        if reachable.contains(from) {
            cycles.entry(reachable).or_default().extend(imports.iter().map(String::as_str));
        }
    }
    cycles.into_values().collect()
}

fn workspace_cycles(workspace: &Path) -> String {
    let crates = fs::read_dir(workspace.join("crates")).unwrap().map(|entry| entry.unwrap().path());
    let packages = crates
        .filter(|path| path.is_dir())
        .chain(["bench", "examples/jobs", "examples/orders"].map(|path| workspace.join(path)));
    let mut report = String::new();
    for src in BTreeSet::from_iter(packages.map(|package| package.join("src"))) {
        let roots = Vec::from_iter(["lib.rs", "main.rs"].into_iter().filter(|root| src.join(root).exists()));
        assert!(!roots.is_empty(), "{src:?} has no lib.rs or main.rs");
        for cycle in roots.into_iter().flat_map(|root| crate_cycles(&src, root)) {
            report += &format!("import cycle in {}:\n{cycle}", src.display());
        }
    }
    report
}

#[test]
fn there_are_no_import_cycles() {
    let report = workspace_cycles(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap());
    assert!(report.is_empty(), "{report}Move the shared items to a file that both sides can import.");
}

/// The Pub/Sub sink shows that the public interface is enough for a real broker.
#[test]
fn the_pubsub_sink_imports_only_the_interface_for_custom_sinks() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/outbox-sinks/src/sinks");
    let mut modules = Crate::default();
    modules.load(
        &src,
        vec!["pubsub".to_owned()],
        Path::new("pubsub/mod.rs"),
        parse(&src.join("pubsub/mod.rs")),
    );
    for module in modules.0.values() {
        for path in &module.references {
            let is_allowed = match Vec::from_iter(path.iter().map(String::as_str))[..] {
                ["crate", "custom", "spec", ..] | ["super", "super", ..] => false,
                ["crate", "custom", ..] => true,
                _ => path[0] != "crate" && !path[0].starts_with("outbox_"),
            };
            assert!(is_allowed, "{} uses {}", module.file.display(), path.join("::"));
        }
    }
}

#[test]
fn the_sinks_crate_imports_nothing_through_its_root() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/outbox-sinks/src");
    let mut modules = Crate::default();
    modules.load(&src, Vec::new(), Path::new("lib.rs"), parse(&src.join("lib.rs")));
    for module in modules.0.values() {
        for path in module.references.iter().filter(|path| path.len() > 1 && path[0] == "crate") {
            let is_direct = ["custom", "interface", "registry", "shared", "sinks"].contains(&&*path[1]);
            assert!(is_direct, "{} uses {}", module.file.display(), path.join("::"));
        }
    }
}

/// These targets set `test = false`, which saves compiling them twice. A unit test in one of them would never run.
#[test]
fn targets_that_are_not_tested_contain_no_tests() {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let sources = [
        "crates/outbox-routing/src",
        "crates/outbox-testing/src",
        "crates/outbox-worker/src",
        "examples/jobs/src",
        "tests/src/bin",
    ];
    let mut pending = Vec::from(sources.map(|path| workspace.join(path)));
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let is_test = |line: &str| line == "#[test]" || (line.starts_with("#[") && line.contains("::test"));
        let has_test = fs::read_to_string(&path).unwrap().lines().map(str::trim).any(is_test);
        assert!(
            !has_test,
            "{path:?} has a test: remove `test = false` from its target, and its path from this list"
        );
    }
}

#[test]
fn a_cycle_is_found_through_reexports_macros_and_local_imports() {
    let src = tempfile::tempdir().unwrap();
    fs::create_dir(src.path().join("leaf")).unwrap();
    for (file, text) in [
        ("lib.rs", "mod a; mod b; mod c; mod leaf; pub use b::B as Alias; pub struct Root;"),
        ("a.rs", "use crate::{Alias, Root, leaf::Leaf}; pub struct A;"),
        ("b.rs", "use super::c; pub struct B; fn f() { vec![c::run()]; }"),
        ("c.rs", "pub fn run() { use crate::{a::A}; }"),
        // Test code is ignored, and a parent and its child may import each other.
        ("leaf/mod.rs", "mod part; pub struct Leaf(part::Part); #[cfg(test)] mod tests { use crate::a::A; }"),
        ("leaf/part.rs", "use super::Leaf; pub struct Part;"),
    ] {
        fs::write(src.path().join(file), text).unwrap();
    }
    let cycle = "  a.rs -> b.rs: B\n  b.rs -> c.rs: run\n  c.rs -> a.rs: A\n";
    assert_eq!(crate_cycles(src.path(), "lib.rs"), [cycle]);

    // An import in a submodule also counts as an import by the parent module.
    fs::write(src.path().join("leaf/part.rs"), "use crate::a::A; pub struct Part;").unwrap();
    assert!(crate_cycles(src.path(), "lib.rs")[0].contains("leaf/part.rs -> a.rs: A"));
}
