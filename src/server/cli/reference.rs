//! Derives the tables of `docs/commands.md` from the definitions of the commands.

use clap::{Arg, Args, Command, CommandFactory};

use super::target::TargetArgs;
use super::{Cli, SettingsArgs};

const PAGE_PATH: &str = "docs/commands.md";
/// The first heading that is derived. The text above it is written by hand.
const FIRST_GENERATED_HEADING: &str = "## Settings options\n";

/// Options that many commands have, and that the page lists once.
struct SharedOptions {
    heading: &'static str,
    options: Vec<Arg>,
}

impl SharedOptions {
    fn is_taken_by(&self, command: &Command) -> bool {
        let arguments = arguments(command);
        self.options
            .iter()
            .all(|option| has_option(&arguments, option))
    }

    /// The paths of the commands below `parent` that lack these options.
    fn exceptions(&self, parent: &Command, prefix: &str) -> Vec<String> {
        let mut paths = Vec::new();
        for command in listed_commands(parent) {
            let path = format!("{prefix}{}", command.get_name());
            if command.has_subcommands() {
                paths.extend(self.exceptions(command, &format!("{path} ")));
            } else if !self.is_taken_by(command) {
                paths.push(format!("`{path}`"));
            }
        }
        paths
    }

    fn section(&self, root: &Command) -> String {
        format!(
            "## {}\n\nEvery command takes these options, except {}.\n{}",
            self.heading,
            self.exceptions(root, "").join(", "),
            table(&self.options)
        )
    }
}

fn listed_commands(parent: &Command) -> impl Iterator<Item = &Command> {
    parent
        .get_subcommands()
        .filter(|command| command.get_name() != "help" && !command.is_hide_set())
}

fn arguments(command: &Command) -> Vec<Arg> {
    let is_listed = |argument: &&Arg| {
        !argument.is_hide_set() && !["help", "version"].contains(&argument.get_id().as_str())
    };
    command.get_arguments().filter(is_listed).cloned().collect()
}

fn built_options<A: Args>() -> Vec<Arg> {
    let mut command = A::augment_args(Command::new(""));
    command.build();
    arguments(&command)
}

/// Whether a list has an option of this name and meaning.
fn has_option(list: &[Arg], option: &Arg) -> bool {
    list.iter().any(|candidate| {
        candidate.get_id() == option.get_id() && candidate.get_help() == option.get_help()
    })
}

fn row(argument: &Arg) -> String {
    let short_flag = argument.get_short().map(|letter| format!("-{letter}, "));
    let mut meaning = Vec::from_iter(argument.get_help().map(ToString::to_string));
    if argument.get_action().takes_values() {
        let choices = argument.get_possible_values();
        let choices: Vec<&str> = choices.iter().map(|choice| choice.get_name()).collect();
        meaning.extend((!choices.is_empty()).then(|| format!("[one of: {}]", choices.join(", "))));
        let defaults = argument
            .get_default_values()
            .iter()
            .filter(|value| !value.is_empty());
        meaning.extend(defaults.map(|value| format!("[default: {}]", value.display())));
    }
    meaning.extend(
        argument
            .get_env()
            .map(|name| format!("[variable: {}]", name.display())),
    );
    let meaning = meaning
        .join(" ")
        .replace('<', "\\<")
        .replace('*', "\\*")
        .replace('|', "\\|");
    format!(
        "| `{}{argument}` | {meaning} |\n",
        short_flag.unwrap_or_default()
    )
}

/// A table of the arguments that have a description; the usage line shows the others.
fn table(arguments: &[Arg]) -> String {
    let described_arguments = arguments
        .iter()
        .filter(|argument| argument.get_help().is_some());
    let rows: String = described_arguments.map(row).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("\n| Argument | Meaning |\n| --- | --- |\n{rows}")
}

fn section(command: &Command, path: &str, shared_options: &[SharedOptions]) -> String {
    let heading_marks = "#".repeat((1 + path.split(' ').count()).min(4));
    let about = command
        .get_about()
        .map(ToString::to_string)
        .unwrap_or_default();
    let text = format!("\n{heading_marks} {path}\n\n{about}.");
    if command.has_subcommands() {
        return format!(
            "{text}\n{}",
            sections(command, &format!("{path} "), shared_options)
        );
    }
    let mut own_arguments = arguments(command);
    for group in shared_options {
        if group.is_taken_by(command) {
            own_arguments.retain(|argument| !has_option(&group.options, argument));
        }
    }
    let usage = command.clone().render_usage().to_string();
    format!(
        "{text}\n\n`{}`\n{}",
        usage.trim_start_matches("Usage: "),
        table(&own_arguments)
    )
}

fn sections(parent: &Command, prefix: &str, shared_options: &[SharedOptions]) -> String {
    listed_commands(parent)
        .map(|command| {
            section(
                command,
                &format!("{prefix}{}", command.get_name()),
                shared_options,
            )
        })
        .collect()
}

fn reference() -> String {
    let (settings, mut server) = (
        built_options::<SettingsArgs>(),
        built_options::<TargetArgs>(),
    );
    server.retain(|option| !has_option(&settings, option));
    let shared_options = [("Settings options", settings), ("Server options", server)]
        .map(|(heading, options)| SharedOptions { heading, options });
    let mut root = Cli::command();
    root.build();
    let tables = shared_options.each_ref().map(|group| group.section(&root));
    tables.join("\n") + &sections(&root, "", &shared_options)
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a switch of this test, not a setting"
)]
fn checked_in_cli_reference_matches_the_command_definitions() {
    let page = std::fs::read_to_string(PAGE_PATH).expect("the page exists");
    let (introduction, _) = page
        .split_once(FIRST_GENERATED_HEADING)
        .expect("the first derived heading");
    let expected_page = format!("{introduction}{}", reference());
    if std::env::var_os("ELACSYM_TEST_WRITE_GOLDEN").is_some() {
        return std::fs::write(PAGE_PATH, expected_page).expect("the page is written");
    }
    assert!(
        page == expected_page,
        "{PAGE_PATH} is stale: run `ELACSYM_TEST_WRITE_GOLDEN=1 cargo test -p elacsym --lib reference`"
    );
}
