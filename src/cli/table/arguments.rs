//! The notation for keys, indexes and streams on the command line.

use stator_client::api::StreamSwitch;
use stator_client::{GlobalIndex, IndexProjection, KeyType, StreamView};

/// Parses a key attribute with its type.
pub(crate) fn key(text: &str) -> Result<(String, KeyType), String> {
    let allowed = || "expected a name and a type, S, N or B, as in artist:S".to_owned();
    let (name, kind) = text.rsplit_once(':').ok_or_else(allowed)?;
    // Reject separators in the name: the user probably listed several attributes where only one is
    // allowed.
    if name.contains([':', '+', ',']) || name.trim() != name {
        return Err(format!(
            "expected one attribute's name, not {name:?}; names with ':', '+', ',' or spaces at an end can only be given in a program"
        ));
    }
    let kind = match kind {
        "S" => KeyType::S,
        "N" => KeyType::N,
        "B" => KeyType::B,
        _ => return Err(allowed()),
    };
    if name.is_empty() { Err(allowed()) } else { Ok((name.to_owned(), kind)) }
}

/// A partition key, and perhaps a sort key.
pub(super) type PrimaryKey = ((String, KeyType), Option<(String, KeyType)>);

/// Parses `artist:S` or `artist:S,song:S`.
pub(super) fn primary_key(text: &str) -> Result<PrimaryKey, String> {
    let (partition, sort) = text.split_once(',').map_or((text, None), |(a, b)| (a, Some(b)));
    Ok((key(partition)?, sort.map(key).transpose()?))
}

/// A local index: its name, its sort key's name and type, and its projection.
pub(super) type LocalIndex = (String, (String, KeyType), IndexProjection);

/// Splits `label:S/KEYS_ONLY` into the keys of an index and the attributes that it contains.
fn projection(text: &str) -> Result<(&str, IndexProjection), String> {
    // Split at the first slash that follows a type, because attribute names may also contain
    // slashes.
    let ends = [":S/", ":N/", ":B/"].into_iter().filter_map(|end| Some(text.find(end)? + 2));
    let Some(end) = ends.min() else { return Ok((text, IndexProjection::All)) };
    let (keys, what) = (&text[..end], &text[end + 1..]);
    let (what, names) = what.split_once(':').unwrap_or((what, ""));
    let names: Vec<String> = names.split(['+', ',']).map(ToOwned::to_owned).collect();
    let has_names = !names.iter().any(String::is_empty);
    match what.to_ascii_uppercase().as_str() {
        "ALL" if !has_names => Ok((keys, IndexProjection::All)),
        "KEYS_ONLY" if !has_names => Ok((keys, IndexProjection::KeysOnly)),
        "INCLUDE" if has_names => Ok((keys, IndexProjection::Include(names))),
        _ => Err("expected /ALL, /KEYS_ONLY or a list of attributes, as in /INCLUDE:title+label, after the keys of the index".to_owned()),
    }
}

/// Parses a local index.
pub(super) fn index(text: &str) -> Result<LocalIndex, String> {
    let (name, attribute) = text.split_once('=').ok_or_else(|| {
        "expected the name of the index and its attribute, as in by-year=year:N".to_owned()
    })?;
    let (attribute, projection) = projection(attribute)?;
    Ok((name.to_owned(), key(attribute)?, projection))
}

/// Parses a global index.
pub(super) fn global_index(text: &str) -> Result<GlobalIndex, String> {
    let (name, keys) = text.split_once('=').ok_or_else(|| {
        "expected the name of the index and its key, as in by-label=label:S".to_owned()
    })?;
    let (keys, projection) = projection(keys)?;
    let (partition, sorts) = match keys.split_once(',') {
        Some((partition, sorts)) => (partition, Some(sorts)),
        None => (keys, None),
    };
    let (first, others) = match partition.split_once('+') {
        Some((first, others)) => (first, Some(others)),
        None => (partition, None),
    };
    let (attribute, key_type) = key(first)?;
    let mut index = GlobalIndex::new(name, attribute, key_type);
    for other in others.into_iter().flat_map(|others| others.split('+')) {
        let (attribute, key_type) = key(other)?;
        index = index.and_by(attribute, key_type);
    }
    for sort in sorts.into_iter().flat_map(|sorts| sorts.split(',')) {
        let (attribute, key_type) = key(sort)?;
        index = index.sorted_by(attribute, key_type);
    }
    Ok(index.with_projection(projection))
}

/// Parses the view of a stream.
pub(super) fn view(text: &str) -> Result<StreamView, String> {
    StreamView::from_name(&text.to_ascii_uppercase()).ok_or_else(|| {
        "expected KEYS_ONLY, NEW_IMAGE, OLD_IMAGE, NEW_AND_OLD_IMAGES or IMAGES_AND_CONFLICTS"
            .to_owned()
    })
}

/// Parses the view of a stream, or `off`.
pub(super) fn switch(text: &str) -> Result<StreamSwitch, String> {
    if text == "off" {
        return Ok(StreamSwitch::Off);
    }
    view(text)
        .map(StreamSwitch::On)
        .map_err(|allowed| format!("{allowed}, or off to disable the stream"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_projection_follows_the_keys_of_an_index() {
        let has = |text: &str| index(&format!("i={text}")).map(|(_, key, has)| (key.0, has));
        let include = |names: [&str; 2]| IndexProjection::Include(names.map(str::to_owned).into());
        for (text, expected) in [
            ("a:N", ("a", IndexProjection::All)),
            ("a:N/all", ("a", IndexProjection::All)),
            ("a/b:S/KEYS_ONLY", ("a/b", IndexProjection::KeysOnly)),
            ("a:B/INCLUDE:c+d", ("a", include(["c", "d"]))),
            ("a:B/include:c,d/e", ("a", include(["c", "d/e"]))),
        ] {
            assert_eq!(has(text), Ok((expected.0.to_owned(), expected.1)), "{text}");
        }
        for text in
            ["a:N/", "a:N/KEYS", "a:N/INCLUDE", "a:N/INCLUDE:", "a:N/INCLUDE:c+", "a:N/ALL:c"]
        {
            assert!(has(text).is_err_and(|why| why.contains("/KEYS_ONLY")), "{text}");
        }
    }
}
