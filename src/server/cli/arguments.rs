//! Lets every command that takes a namespace as its first argument take `--namespace NAME` or `-n NAME` instead.

use std::ffi::OsString;

use clap::Command;

/// Moves the value of `--namespace` to the place of the first argument. Leaves all else to the parser.
pub(super) fn with_positional_namespace(root: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let (mut parent, mut command, mut first_index) = (root, root, 1);
    while let Some(subcommand) = words
        .get(first_index)
        .and_then(|word| command.find_subcommand(word))
    {
        (parent, command, first_index) = (command, subcommand, first_index + 1);
    }
    let takes_namespace = command.get_positionals().next().is_some_and(|argument| {
        matches!(argument.get_id().as_str(), "namespace" | "source")
            || parent.get_name() == "namespaces"
    });
    if !takes_namespace {
        return words;
    }
    let text = |word_index: usize| words.get(word_index).and_then(|word| word.to_str());
    let mut options =
        (first_index..words.len()).take_while(|word_index| text(*word_index) != Some("--"));
    let namespace_option = options.find_map(|word_index| match text(word_index)? {
        "--namespace" | "-n" => Some((word_index..word_index + 2, text(word_index + 1)?)),
        word => Some((
            word_index..word_index + 1,
            word.strip_prefix("--namespace=")?,
        )),
    });
    // A name that looks like a flag must not become one.
    if let Some((range, name)) = namespace_option.filter(|(_, name)| !name.starts_with('-')) {
        let name = OsString::from(name);
        words.drain(range);
        words.insert(first_index, name);
    }
    words
}
