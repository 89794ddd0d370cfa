//! Unknown names of settings: which variables belong to other programs, and which setting a misspelt name most likely means.

use super::ConfigError;
use super::layers::NAMES;

/// The prefix of all variables.
const VARIABLE: &str = "STATOR_";
/// Variables that are not settings of a node: its file of settings, an access key, the endpoints for commands, and in builds for tests
/// the file of simulated faults.
const OTHER_VARIABLES: &[&str] = if cfg!(feature = "faults") {
    &["config", "access_key_id", "secret_access_key", "endpoints", "faults"]
} else {
    &["config", "access_key_id", "secret_access_key", "endpoints"]
};

/// Selects the variables with the prefix that are not empty. Each item is the whole name, the name without the prefix, and the value.
pub(super) fn prefixed_variables(
    variables: impl IntoIterator<Item = (String, String)>,
) -> impl Iterator<Item = (String, String, String)> {
    variables.into_iter().filter(|(_, text)| !text.is_empty()).filter_map(|(variable, text)| {
        let name = variable.strip_prefix(VARIABLE)?.to_owned();
        Some((variable, name, text))
    })
}

/// Checks that the names of all `STATOR_...` variables are known, whatever their values.
///
/// # Errors
/// A variable has an unknown name.
pub fn check_variables(
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<(), ConfigError> {
    for (variable, name, text) in prefixed_variables(variables) {
        if !NAMES.contains(&name.to_ascii_lowercase().as_str())
            && let Some(refused) = unknown_variable(&variable, &name, &text)
        {
            return Err(refused.at("environment"));
        }
    }
    Ok(())
}

/// Explains what is wrong with a variable that is not a setting; `None` if another program may use it.
pub(super) fn unknown_variable(variable: &str, name: &str, text: &str) -> Option<ConfigError> {
    let plain = name.to_ascii_lowercase();
    if OTHER_VARIABLES.contains(&plain.as_str()) || is_platform_variable(name, text) {
        return None;
    }
    if is_encryption(name) {
        return Some(encryption(variable));
    }
    let known = closest_name(&plain, OTHER_VARIABLES);
    let known = known.map(|known| format!("{VARIABLE}{}", known.to_uppercase()));
    Some(unknown(variable, "", known.as_deref()))
}

/// Refuses an unknown key of a file.
pub(super) fn unknown_key(name: &str) -> ConfigError {
    if is_encryption(name) { encryption(name) } else { unknown(name, "", closest_name(name, &[])) }
}

/// Whether a container platform set the variable. For a service `stator` or `stator-db`, Kubernetes sets variables like
/// `STATOR_SERVICE_HOST` and `STATOR_DB_PORT=tcp://10.0.0.1:7400` in each container.
fn is_platform_variable(name: &str, text: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let ends = |end: &[&str]| words.ends_with(end);
    let service =
        words.windows(2).any(|two| two == ["SERVICE", "HOST"] || two == ["SERVICE", "PORT"]);
    let is_port = |word: &str| word.parse::<u16>().is_ok();
    let port = words.windows(3).any(|three| three[0] == "PORT" && is_port(three[1]));
    service || port || (ends(&["PORT"]) && text.contains("://"))
}

/// Whether the name is a TLS setting. Stator does not support TLS.
fn is_encryption(name: &str) -> bool {
    name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("tls"))
}

/// Refuses a setting for encryption: ignoring it would suggest that connections are protected.
fn encryption(name: &str) -> ConfigError {
    ConfigError::text(format!(
        "unknown setting {name}: Stator does not support encryption. Leave it out, and listen only on loopback or in a private network"
    ))
}

fn unknown(name: &str, more: &str, known: Option<&str>) -> ConfigError {
    let perhaps = known.map_or_else(String::new, |known| format!(" (perhaps {known})"));
    let names = NAMES.join(", ");
    ConfigError::text(format!("unknown setting {name}{perhaps}: {more}the settings are {names}"))
}

/// Refuses a section of a file. `[log]` with `budget` most likely means `log_budget`, and `[node]` with `listen` means `listen`.
pub(super) fn unknown_section(name: &str, section: &toml::Table) -> ConfigError {
    if is_encryption(name) {
        return encryption(&format!("[{name}]"));
    }
    let whole = section.keys().find_map(|key| closest_name(&format!("{name}_{key}"), &[]));
    let known = whole.or_else(|| section.keys().find_map(|key| closest_name(key, &[])));
    unknown(
        &format!("[{name}]"),
        "there are no sections, ",
        known.or_else(|| closest_name(name, &[])),
    )
}

/// Finds the name among the settings and `others` that is closest to a misspelt one. The edit distance must be at most
/// 2, and at most half the known name's length.
fn closest_name(name: &str, others: &[&'static str]) -> Option<&'static str> {
    let plain = name.to_ascii_lowercase().replace('-', "_");
    if plain.len() > 64 {
        return None;
    }
    let known = NAMES.iter().chain(others);
    let (letters, near) = known.map(|known| (distance(&plain, known), *known)).min()?;
    (letters <= 2 && 2 * letters < near.len() + 1).then_some(near)
}

/// The edit distance between two texts.
fn distance(a: &str, b: &str) -> usize {
    let b = b.as_bytes();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, y) in b.iter().enumerate() {
            let change = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = change.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}
