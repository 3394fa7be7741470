//! Lets every command that takes a namespace as its first argument take `--namespace NAME` or `-n NAME` instead.

use std::ffi::OsString;

use clap::Command;

/// Moves the value of `--namespace` to the place of the first argument. Leaves all else to the parser.
pub(super) fn with_positional_namespace(root: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let (mut parent, mut command, mut first) = (root, root, 1);
    while let Some(inner) = words
        .get(first)
        .and_then(|word| command.find_subcommand(word))
    {
        (parent, command, first) = (command, inner, first + 1);
    }
    let takes_namespace = command.get_positionals().next().is_some_and(|argument| {
        matches!(argument.get_id().as_str(), "namespace" | "source")
            || parent.get_name() == "namespaces"
    });
    if !takes_namespace {
        return words;
    }
    let text = |at: usize| words.get(at).and_then(|word| word.to_str());
    let mut options = (first..words.len()).take_while(|at| text(*at) != Some("--"));
    let namespace_option = options.find_map(|at| match text(at)? {
        "--namespace" | "-n" => Some((at..at + 2, text(at + 1)?)),
        word => Some((at..at + 1, word.strip_prefix("--namespace=")?)),
    });
    // A name that looks like a flag must not become one.
    if let Some((range, name)) = namespace_option.filter(|(_, name)| !name.starts_with('-')) {
        let name = OsString::from(name);
        words.drain(range);
        words.insert(first, name);
    }
    words
}
