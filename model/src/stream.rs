//! The names of streams and shards, and positions in them.
//!
//! Clients receive these texts from a node and send them back unchanged. Only nodes interpret them.

use std::fmt;
use std::str::FromStr;

/// The start of the ARNs of the typed API. Parsers accept any region and account instead.
const ARN_PREFIX: &str = "arn:aws:dynamodb:local:000000000000:table/";
const STREAM: &str = "/stream/";

/// The ARN of a stream.
///
/// ```
/// use stator_model::stream::StreamArn;
///
/// let arn: StreamArn =
///     "arn:aws:dynamodb:local:000000000000:table/music/stream/2026-01-31T08:00:00.000".parse()?;
/// assert_eq!((arn.table_name.as_str(), arn.label.as_str()), ("music", "2026-01-31T08:00:00.000"));
/// # Ok::<(), stator_model::stream::NotAName>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamArn {
    /// The table's name.
    pub table_name: String,
    /// The label, which distinguishes the table's streams.
    pub label: String,
}

/// The id of a shard. It contains the partition's Raft group id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardId(pub u64);

/// The position of a record in its shard. It is formatted as 31 digits, so the strings sort in
/// record order. Clients cannot parse it as a 64-bit integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SequenceNumber {
    /// The index of the Raft entry that made the change.
    pub index: u64,
    /// The number of the change within the entry.
    pub ordinal: u32,
}

/// A timestamp used instead of a sequence number, in milliseconds since the Unix epoch. An iterator
/// of the type `AT_SEQUENCE_NUMBER` then starts at the first record that was made at this time or
/// later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartTime(pub u64);

/// Used instead of the shard id after which DescribeStream starts, to list only a shard's children.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChildShards {
    pub parent: ShardId,
    /// Only children with a higher id are listed.
    pub after: ShardId,
}

/// An iterator: a position in a shard of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardIterator {
    /// The stream that the iterator reads.
    pub stream: StreamArn,
    /// The shard that the iterator reads.
    pub shard: ShardId,
    /// The position of the next record.
    pub next: SequenceNumber,
    /// When the iterator was created, in milliseconds since the Unix epoch.
    pub given_ms: u64,
}

/// The position of a client that watches a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchPlace {
    /// The stream of the watched table.
    pub stream: StreamArn,
    /// The encoded key of the last existing item returned, or empty before the first item. `None`
    /// once the watch returns only changes.
    pub copying: Option<Vec<u8>>,
    /// The shards that can still have changes, each with its next position, in the order in which
    /// they will be read.
    pub shards: Vec<(ShardId, SequenceNumber)>,
}

/// The error for a text that is not a valid ARN, id or position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotAName;

impl fmt::Display for NotAName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a valid stream ARN, shard id, sequence number or iterator")
    }
}

impl std::error::Error for NotAName {}

/// A table's ARN.
#[must_use]
pub fn table_arn(table_name: &str) -> String {
    format!("{ARN_PREFIX}{table_name}")
}

/// Splits a text that starts with the ARN of a table, of any region and account. Returns the part
/// before the table's name, and the rest.
#[must_use]
pub fn split_arn(text: &str) -> Option<(&str, &str)> {
    let mut parts = text.splitn(6, ':');
    let ["arn", _, "dynamodb", _, _, resource] = [(); 6].map(|()| parts.next().unwrap_or_default())
    else {
        return None;
    };
    let rest = resource.strip_prefix("table/")?;
    text.split_at_checked(text.len() - rest.len())
}

/// Returns the table name in a stream ARN or an iterator. Empty if the text is neither.
#[must_use]
pub fn table_name_in(text: &str) -> &str {
    split_arn(text).and_then(|(_, rest)| rest.split_once(STREAM)).map_or("", |it| it.0)
}

impl fmt::Display for StreamArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ARN_PREFIX}{}{STREAM}{}", self.table_name, self.label)
    }
}

impl FromStr for StreamArn {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let (_, rest) = split_arn(text).ok_or(NotAName)?;
        let (table_name, label) = rest.split_once(STREAM).ok_or(NotAName)?;
        Ok(Self { table_name: table_name.to_owned(), label: label.to_owned() })
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shardId-{:020}", self.0)
    }
}

impl FromStr for ShardId {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let number = text.strip_prefix("shardId-").filter(|number| number.len() == 20);
        Ok(Self(parse_digits(number.ok_or(NotAName)?)?))
    }
}

impl fmt::Display for ChildShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.parent, self.after)
    }
}

impl FromStr for ChildShards {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let (parent, after) = text.split_once('/').ok_or(NotAName)?;
        Ok(Self { parent: parent.parse()?, after: after.parse()? })
    }
}

impl fmt::Display for SequenceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The leading 1 keeps the zeros if a program converts the text to a number and back.
        write!(f, "1{:020}{:010}", self.index, self.ordinal)
    }
}

impl FromStr for SequenceNumber {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let numbers = text.strip_prefix('1').filter(|rest| rest.len() == 30 && rest.is_ascii());
        let (index, ordinal) = numbers.ok_or(NotAName)?.split_at(20);
        Ok(Self { index: parse_digits(index)?, ordinal: parse_digits(ordinal)? })
    }
}

impl fmt::Display for StartTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The text has the length of a sequence number, but starts with 2 instead of 1.
        write!(f, "2{:030}", self.0)
    }
}

impl FromStr for StartTime {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let number = text.strip_prefix('2').filter(|number| number.len() == 30);
        Ok(Self(parse_digits(number.ok_or(NotAName)?)?))
    }
}

impl fmt::Display for ShardIterator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stream, shard, next, given_ms } = self;
        write!(f, "{stream}|1|{}.{}.{}.{given_ms}", shard.0, next.index, next.ordinal)
    }
}

impl FromStr for ShardIterator {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let (stream, position) = text.split_once("|1|").ok_or(NotAName)?;
        let (position, given_ms) = position.rsplit_once('.').ok_or(NotAName)?;
        let (shard, next) = parse_position(position)?;
        Ok(Self { stream: stream.parse()?, shard, next, given_ms: parse_digits(given_ms)? })
    }
}

impl fmt::Display for WatchPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}|2|", self.stream)?;
        if let Some(key) = &self.copying {
            f.write_str("k")?;
            key.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        }
        let shards = &self.shards;
        shards
            .iter()
            .try_for_each(|(shard, next)| write!(f, "|{}.{}.{}", shard.0, next.index, next.ordinal))
    }
}

impl FromStr for WatchPlace {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let (stream, position) = text.split_once("|2|").ok_or(NotAName)?;
        let mut parts = position.split('|');
        let copying = match parts.next().ok_or(NotAName)? {
            "" => None,
            key => Some(decode_hex(key.strip_prefix('k').ok_or(NotAName)?)?),
        };
        let shards = parts.map(parse_position).collect::<Result<_, _>>()?;
        Ok(Self { stream: stream.parse()?, copying, shards })
    }
}

/// Parses `SHARD.INDEX.ORDINAL`.
fn parse_position(text: &str) -> Result<(ShardId, SequenceNumber), NotAName> {
    let (shard, next) = text.split_once('.').ok_or(NotAName)?;
    let (index, ordinal) = next.split_once('.').ok_or(NotAName)?;
    let next = SequenceNumber { index: parse_digits(index)?, ordinal: parse_digits(ordinal)? };
    Ok((ShardId(parse_digits(shard)?), next))
}

/// Decodes hexadecimal digits.
fn decode_hex(text: &str) -> Result<Vec<u8>, NotAName> {
    let digit = |digit: u8| char::from(digit).to_digit(16).ok_or(NotAName);
    let byte = |pair: &[u8]| match pair {
        [high, low] => Ok((digit(*high)? * 16 + digit(*low)?) as u8),
        _ => Err(NotAName),
    };
    text.as_bytes().chunks(2).map(byte).collect()
}

/// Parses a number of only digits. `parse` would also accept a sign.
fn parse_digits<T: FromStr>(text: &str) -> Result<T, NotAName> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number).ok_or(NotAName)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn names_survive_a_round_trip(
            numbers in any::<[u64; 3]>(),
            ordinal in any::<u32>(),
            table_name in "[a-zA-Z0-9_.-]{3,20}",
        ) {
            let next = SequenceNumber { index: numbers[0], ordinal };
            let label = "2026-01-31T08:00:00.000".to_owned();
            let iterator = ShardIterator {
                stream: StreamArn { table_name, label },
                shard: ShardId(numbers[1]),
                next,
                given_ms: numbers[2],
            };
            prop_assert_eq!(iterator.to_string().parse::<ShardIterator>(), Ok(iterator.clone()));
            prop_assert_eq!(next.to_string().parse::<SequenceNumber>(), Ok(next));
            prop_assert_eq!(iterator.shard.to_string().parse::<ShardId>(), Ok(iterator.shard));
            let children = ChildShards { parent: iterator.shard, after: ShardId(numbers[2]) };
            prop_assert_eq!(children.to_string().parse::<ChildShards>(), Ok(children));
            let time = StartTime(numbers[2]).to_string();
            prop_assert_eq!(time.parse::<StartTime>(), Ok(StartTime(numbers[2])));
            prop_assert_eq!(time.parse::<SequenceNumber>(), Err(NotAName));
            prop_assert_eq!(next.to_string().parse::<StartTime>(), Err(NotAName));
            let text = iterator.to_string();
            prop_assert_eq!(table_name_in(&text), &iterator.stream.table_name);
            for copying in [None, Some(Vec::new()), Some(numbers[0].to_be_bytes().to_vec())] {
                let stream = iterator.stream.clone();
                let shards = numbers[..numbers.len() % 4].iter().map(|it| (ShardId(*it), next));
                let position = WatchPlace { stream, copying, shards: shards.collect() };
                prop_assert_eq!(position.to_string().parse::<WatchPlace>(), Ok(position));
            }
        }

        #[test]
        fn a_stream_has_any_region_and_account(
            start in "arn:aws(-cn)?:dynamodb:[a-z0-9-]{0,20}:[0-9]{0,12}:table/",
        ) {
            let label = "2026-01-31T08:00:00.000".to_owned();
            let text = format!("{start}music/stream/{label}");
            prop_assert_eq!(split_arn(&text).map(|it| it.0), Some(start.as_str()));
            prop_assert_eq!(table_name_in(&text), "music");
            let stream = StreamArn { table_name: "music".to_owned(), label };
            prop_assert_eq!(text.parse::<StreamArn>(), Ok(stream));
            for (from, to) in [("arn:", ""), ("dynamodb", "sqs"), (":table", "::table")] {
                prop_assert_eq!(text.replacen(from, to, 1).parse::<StreamArn>(), Err(NotAName));
            }
        }

        #[test]
        fn sequence_numbers_compare_as_texts(a in any::<(u64, u32)>(), b in any::<(u64, u32)>()) {
            let [a, b] = [a, b].map(|(index, ordinal)| SequenceNumber { index, ordinal });
            prop_assert_eq!(a.cmp(&b), a.to_string().cmp(&b.to_string()));
        }

        #[test]
        fn any_text_is_read_or_refused(text in "\\PC{0,60}") {
            let _ = text.parse::<ShardIterator>();
            let _ = text.parse::<SequenceNumber>();
            let _ = text.parse::<StartTime>();
            let _ = text.parse::<ShardId>();
            let stream = StreamArn { table_name: "abc".to_owned(), label: String::new() };
            let _ = format!("{stream}|2|{text}").parse::<WatchPlace>();
        }
    }

    #[test]
    fn name_lengths_are_within_dynamodb_limits() {
        let number = SequenceNumber::default().to_string();
        assert!((21..=40).contains(&number.len()), "{number}");
        let shard = ShardId(7).to_string();
        assert!((28..=65).contains(&shard.len()), "{shard}");
        let [one, longest] = ["abc", &"x".repeat(255)].map(|name| {
            let label = "2026-01-31T08:00:00.000".to_owned();
            StreamArn { table_name: name.to_owned(), label }.to_string().len()
        });
        assert!(one >= 37 && longest <= 1024, "{one} {longest}");
        assert!("1+0000000000000000010000000001".parse::<SequenceNumber>().is_err());
    }
}
