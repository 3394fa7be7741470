//! Repository rules that no compiler checks. `ARCHITECTURE.md` gives the reasons for them.
//!
//! Each check is a function from text to violations. Its module holds its tables at the top and tests with planted
//! violations at the bottom. The tests in this file run the checks on the repository.

mod confinement;
mod cycles;
mod files;
mod layers;
mod links;
mod reference;
mod syntax;
mod tables;
mod tree;

use std::path::Path;
use std::sync::LazyLock;

use tree::Tree;

static TREE: LazyLock<Tree> = LazyLock::new(tree::read);

/// Runs a check on every file whose path ends with `suffix`.
fn each(suffix: &str, check: impl Fn(&str, &str) -> Vec<String>) -> Vec<String> {
    let files = TREE.iter().filter(|(path, _)| path.ends_with(suffix));
    files.flat_map(|(path, text)| check(path, text)).collect()
}

fn exists(path: &str) -> bool {
    Path::new(tree::ROOT).join(path).exists()
}

#[track_caller]
fn assert_none(violations: &[Vec<String>]) {
    let all = violations.concat();
    assert!(
        all.is_empty(),
        "{} violations:\n{}",
        all.len(),
        all.join("\n")
    );
}

#[test]
fn module_imports_obey_the_layer_table() {
    assert_none(&[
        each(".rs", layers::check_imports),
        layers::check_impls(&TREE),
    ]);
}

#[test]
fn sibling_modules_have_no_import_cycles() {
    assert_none(&[cycles::check_cycles(&TREE)]);
}

#[test]
fn side_effects_and_unsafe_stay_in_their_allowed_modules() {
    assert_none(&[
        each(".rs", confinement::check_pure),
        each(".rs", confinement::check_exclusive),
        each(".rs", confinement::check_node_state),
        each(".rs", confinement::check_adapter),
        each(".rs", confinement::check_unsafe),
        each(".rs", confinement::check_select),
    ]);
}

#[test]
fn source_files_are_within_the_line_limit_and_part_of_a_cargo_target() {
    assert_none(&[
        each(".rs", files::check_size),
        files::check_dead_files(&TREE),
        files::check_dead_suites(&TREE),
    ]);
}

#[test]
fn metrics_and_error_codes_are_documented() {
    let (metrics, errors) = (&TREE["docs/metrics.md"], &TREE["docs/errors.md"]);
    assert_none(&[
        each(".rs", |path, text| {
            reference::check_documented(path, text, metrics, errors)
        }),
        each("", |path, text| {
            reference::check_dashboard(path, text, metrics)
        }),
    ]);
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a switch of this test, not a setting"
)]
fn generated_tables_of_routes_settings_and_metrics_are_current() {
    for page in tables::PAGES {
        let path = page.path;
        let text = page.generate(&TREE).unwrap_or_else(|keys| {
            panic!("{path}: no table takes {keys:?}: add a prefix to a `rows` mark")
        });
        if std::env::var_os("ELACSYM_TEST_WRITE_GOLDEN").is_some() {
            std::fs::write(Path::new(tree::ROOT).join(path), text).expect("the page is written");
        } else {
            assert!(
                text == TREE[path],
                "{path} is stale: run `ELACSYM_TEST_WRITE_GOLDEN=1 cargo test -p elacsym-test-tidy generated`"
            );
        }
    }
}

#[test]
fn documentation_links_and_source_paths_point_to_existing_files() {
    assert_none(&[
        each(".md", |path, text| {
            links::check_links(path, text, &TREE, exists)
        }),
        each(".md", |path, text| {
            links::check_source_paths(path, text, exists)
        }),
        each("", |path, text| links::check_page_paths(path, text, &TREE)),
    ]);
}
