//! The names of flags in the messages of a server, which knows only parameters.

use crate::error::Error;

/// The parameters that messages name, and their flags.
const FLAGS: [(&str, &str); 22] = [
    ("column", "--column"),
    ("convert", "--convert"),
    ("dates", "--dates"),
    ("decimal", "--decimal"),
    ("distance_metric", "--distance-metric"),
    ("encoding", "--encoding"),
    ("exclude", "--exclude"),
    ("format", "--format"),
    ("header=false", "--no-header"),
    ("id", "--id"),
    ("long_text", "--long-text"),
    ("map", "--map"),
    ("nested", "--nested"),
    ("number_rows", "--number-rows"),
    ("on_error", "--on-error"),
    ("path", "--path"),
    ("quoting", "--quoting"),
    ("read_timeout", "--read-timeout"),
    ("schema", "--schema"),
    ("sheet", "--sheet"),
    ("ttl_seconds", "--ttl-seconds"),
    ("vector", "--vector"),
];

/// Rewrites a message with flags in place of parameters. These stand first in parentheses, or follow one that does.
pub(super) fn in_message(message: &str) -> String {
    let mut message = message.to_owned();
    for (parameter, flag) in FLAGS {
        for lead in ["parameter ", "the option "] {
            message = message.replace(&format!("{lead}`{parameter}`"), flag);
        }
        message = message.replace(&format!("(`{parameter}`"), &format!("({flag}"));
    }
    for (parameter, flag) in FLAGS {
        let pattern = format!(", `{parameter}`)");
        let follows_flag = |offset: &usize| {
            message[..*offset]
                .rsplit(' ')
                .next()
                .is_some_and(|word| word.starts_with("(--"))
        };
        if let Some(offset) = message.find(&pattern).filter(follows_flag) {
            message.replace_range(offset..offset + pattern.len(), &format!(", {flag})"));
        }
    }
    message
        .replace("`distance_metric`", "--distance-metric")
        .replace("encoding: expected", "--encoding: expected")
}

/// Like [`in_message`], for an error.
pub(super) fn in_error(error: Error) -> Error {
    if in_message(error.message()) == error.message() {
        return error;
    }
    Error::new(error.kind(), error.code(), in_message(&error.chain()))
}
