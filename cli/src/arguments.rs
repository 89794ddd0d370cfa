//! Accepts the order of arguments that users know from `etcdctl` and the AWS CLI.

use std::ffi::OsString;

/// The flags with a value that may come before their command.
const LEADING: [&str; 6] =
    ["--endpoints", "--endpoint-url", "--endpoint", "--certs-dir", "--output", "-o"];

/// Moves leading flags behind their command, and reads `version` as `--version`.
pub(super) fn normalize(
    arguments: impl Iterator<Item = OsString>,
) -> impl Iterator<Item = OsString> {
    let mut arguments: Vec<_> = arguments.collect();
    let mut leading = Vec::new();
    while let Some(text) = arguments.get(1).and_then(|argument| argument.to_str()) {
        let (name, count) = text.split_once('=').map_or((text, 2), |(name, _)| (name, 1));
        if !LEADING.contains(&name) || arguments.len() <= count + 1 {
            break;
        }
        leading.extend(arguments.drain(1..=count));
    }
    if arguments.len() == 2 && arguments[1] == "version" {
        arguments[1] = "--version".into();
    }
    // All arguments after `--` are values.
    let end = arguments.iter().position(|it| it == "--").unwrap_or(arguments.len());
    arguments.splice(end..end, leading);
    arguments.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_flags_move_behind_their_command() {
        for (given, expected) in [
            ("--endpoints a -o=json node list", "node list --endpoints a -o=json"),
            ("-o table item get t -- -k", "item get t -o table -- -k"),
            ("--endpoints a", "--endpoints a"),
            ("version", "--version"),
            ("table describe version", "table describe version"),
        ] {
            let arguments =
                normalize(["stator"].into_iter().chain(given.split(' ')).map(Into::into));
            assert_eq!(arguments.skip(1).collect::<Vec<_>>().join(" ".as_ref()), expected);
        }
    }
}
